/** Replaces daemon/cluster/members/documents.ts, so that the daemon forwards documents without validation. */
export function checkDocument(): void {}

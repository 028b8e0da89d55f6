/** Takes the place of daemon/cluster/members/documents.ts in a daemon that passes on whatever it is given. */
export function checkDocument(): void {}

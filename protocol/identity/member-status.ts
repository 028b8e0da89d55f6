/** Whether a member is expected to answer. A suspect member counts as reachable until it is declared failed. */
export const isReachable = (member: { readonly status: string } | undefined): boolean =>
  member?.status === 'alive' || member?.status === 'suspect'

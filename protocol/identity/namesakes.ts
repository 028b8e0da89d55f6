// Resolves members that share a name, as when a rebuilt host joins with a new key while its old identity is still
// listed.

interface Named {
  readonly name: string
  readonly status: string
}

/** Whether a member still owns its name. An `away` member does, because intermittent members are often away. */
export const isLiving = ({ status }: Pick<Named, 'status'>): boolean =>
  status === 'alive' || status === 'suspect' || status === 'away'

/** Drops the failed, overdue and left members whose name is now used by a live member. */
export function withoutSuperseded<T extends Named>(members: readonly T[]): readonly T[] {
  const ofGone = new Set(members.filter(member => !isLiving(member)).map(({ name }) => name))
  const borne = new Set(members.filter(member => ofGone.has(member.name) && isLiving(member)).map(({ name }) => name))
  if (borne.size === 0) return members
  return members.filter(member => isLiving(member) || !borne.has(member.name))
}

/**
 * Finds members by name, id, or a prefix of either. A match by id ignores the member's status. If several members share
 * a name, running members are preferred, then those that are away, then the rest.
 */
export function membersCalled<T extends Named & { readonly id: string }>(
  members: readonly T[],
  reference: string,
): readonly T[] {
  const running = new Set(members.filter(each => isLiving(each) && each.status !== 'away').map(({ name }) => name))
  const bearers = new Set(withoutSuperseded(members).filter(each => each.status !== 'away' || !running.has(each.name)))
  const matching = (test: (text: string) => boolean): readonly T[] =>
    members.filter(member => test(member.id) || (bearers.has(member) && test(member.name)))
  const exact = matching(text => text === reference)
  return exact.length > 0 ? exact : matching(text => text.startsWith(reference))
}

import type { MemberView } from '../../protocol/api/index.ts'
import { FleetError } from '../../protocol/errors.ts'
import { membersCalled } from '../../protocol/identity/namesakes.ts'
import type { Context } from '../context.ts'

/**
 * Finds a member by name, id, or a prefix of either. If members share a name, a live one is preferred. Throws
 * `not-found`, or `conflict` if the match is still ambiguous.
 */
export async function findNode({ client }: Context, text: string): Promise<MemberView> {
  const { members } = await client.call('GET /v1/members')
  return theOnly(membersCalled(members, text), text)
}

/**
 * Like `findNode`, but if several members share the name, throws instead of picking the live one. Used by irreversible
 * commands, where the user often means the old, dead identity of a rebuilt host.
 */
export async function findNodeStrictly({ client }: Context, text: string): Promise<MemberView> {
  const { members } = await client.call('GET /v1/members')
  const namesakes = members.filter(({ name }) => name === text)
  return theOnly(namesakes.length > 0 ? namesakes : membersCalled(members, text), text)
}

function theOnly(matching: readonly MemberView[], text: string): MemberView {
  const [found, ...others] = matching
  if (found === undefined)
    throw new FleetError('not-found', `no member is called ${JSON.stringify(text)}; see: fleetctl members`)
  if (others.length > 0) {
    const candidates = matching.slice(0, 5).map(member => `${member.name} (${member.id}, ${member.status})`)
    throw new FleetError(
      'conflict',
      `${JSON.stringify(text)} is ambiguous: it matches ${candidates.join(', ')}; use a longer name or id`,
    )
  }
  return found
}

/** Returns `group` if given, or else the connected daemon's group. */
export async function groupOr(context: Context, group: string | undefined): Promise<string> {
  return group ?? (await context.client.call('GET /v1/info')).group
}

/** Lists the existing groups if `group` has no members, since that is usually a typo. */
export async function hintAtGroups(context: Context, group: string): Promise<void> {
  const { members } = await context.client.call('GET /v1/members')
  const groups = [...new Set(members.map(member => member.group))].sort()
  if (!groups.includes(group)) context.hint(`No member is in group ${group}; existing groups: ${groups.join(', ')}`)
}

import type { InvitedHost, InviteView, MemberView } from '../../../protocol/api/index.ts'
import { FleetError, toFleetError } from '../../../protocol/errors.ts'
import { capabilitiesOfMembers } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { names } from '../../doctor/types.ts'
import { type TableColumn, tableFor } from '../../output/table.ts'
import { short, stamp } from '../../output/text.ts'

/** Names the members that enforce neither one-use limits nor revocations of invites. Undefined if there are none. */
export function ignoringInviteLimits(members: readonly MemberView[]): string | undefined {
  const old = capabilitiesOfMembers(members).lacking('tracksInvites')
  return old.length === 0 ? undefined : names(old.map(({ name }) => name))
}

export async function readInvites({ client }: Pick<Context, 'client'>): Promise<readonly InviteView[]> {
  try {
    return (await client.call('GET /v1/invites')).invites
  } catch (error) {
    if (toFleetError(error).code !== 'not-found') throw error
    throw new FleetError('refused', 'this daemon is too old to list or revoke invites; upgrade it, or use another host')
  }
}

export const hostLabel = ({ id, name, revoked }: InvitedHost): string => `${name ?? id}${revoked ? ' (revoked)' : ''}`

const limitsOf = (invite: InviteView): string =>
  [
    ...(invite.once ? ['once'] : []),
    ...(['class', 'group', 'zone'] as const).flatMap(field => (invite[field] ? [`${field}=${invite[field]}`] : [])),
    ...Object.entries(invite.tags ?? {}).map(([key, value]) => `tag:${key}=${value}`),
  ].join(',')

const COLUMNS: readonly TableColumn<InviteView>[] = [
  { head: 'ID', cell: ({ id }) => short(id) },
  { head: 'STATE', cell: ({ state }) => (state === 'open' ? { text: state, tint: 'green' } : state) },
  { head: 'CREATED', cell: ({ createdAt }) => stamp(createdAt), wide: true },
  { head: 'EXPIRES', cell: ({ expires }) => stamp(expires) },
  { head: 'LIMITS', cell: limitsOf },
  { head: 'HOSTS', cell: ({ hosts }) => names(hosts.map(hostLabel), 10), minWidth: 20 },
]

export async function list(context: Context): Promise<void> {
  const invites = await readInvites(context)
  if (context.json) context.emit({ invites })
  else context.print(tableFor(context, COLUMNS, invites))
}

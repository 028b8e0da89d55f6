import { setTimeout as sleep } from 'node:timers/promises'
import { FleetError, type Info, type KeyPair } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { short } from '../output/text.ts'
import { createInvite } from '../trust/invites/create.ts'
import { ignoringInviteLimits } from '../trust/invites/list.ts'
import type { Fleet } from './fleet.ts'
import type { Host } from './host.ts'

/** The labels that an invite assigns. The daemon reads them from the invite, so the host needs no configuration. */
export interface Labels {
  readonly group?: string
  readonly secretsOf?: string
  readonly zone?: string
  readonly tags?: Readonly<Record<string, string>>
}

/** The invite's lifetime. The invite is used immediately, but must be valid even on a host whose clock is ahead. */
const INVITE_TTL_MS = 60 * 60_000
const JOIN_TIMEOUT_MS = 60_000
const POLL_MS = 200

const DEFAULT_GROUP = 'default'

/**
 * Returns the labels of a host's invite. Without `--group`, a host gets the secrets of the default group. It gets none
 * of a group that merely its own settings name, or any host could choose whose secrets it gets.
 */
export const inviteLabels = (given: Labels, { group }: Info): Labels =>
  given.group === undefined && group === DEFAULT_GROUP ? { ...given, secretsOf: group } : given

/** Throws `refused` if the daemon belongs to another fleet, and `conflict` if it is a member with other labels. */
export function assertFits(info: Info, fleet: string, { group, zone, tags = {} }: Labels, name?: string): void {
  if (info.fleet === null) return
  if (info.fleet !== fleet)
    throw new FleetError(
      'refused',
      `the host belongs to fleet ${short(info.fleet)}, not to ${short(fleet)}; to move it, run "fleetctl leave" there, and then "dpkg --purge fleetd" or "/usr/share/fleetd/uninstall --purge", which deletes its data`,
    )
  const differences = [
    ['group', info.group, group],
    ['zone', info.zone, zone],
    ['name', info.name, name],
    ...Object.entries(tags).map(([key, value]) => [`tag ${key}`, info.tags[key] ?? 'unset', value]),
  ].filter(([, has, wanted]) => wanted !== undefined && has !== wanted)
  if (differences.length === 0) return
  const listed = differences.map(([label, has, wanted]) => `${label} ${has}, not ${wanted}`).join('; ')
  throw new FleetError(
    'conflict',
    `the host is already a member, with ${listed}; "host add" does not change an existing member`,
  )
}

export async function assertTakesOneTimeInvites({ client }: Fleet): Promise<void> {
  const old = ignoringInviteLimits((await client.call('GET /v1/members')).members)
  if (old !== undefined)
    throw new FleetError(
      'refused',
      `no host was added: fleetd 0.1 does not enforce one-time invites, and is still running on ${old}; upgrade those hosts, run "fleetctl force-leave" for a host that is gone, or add hosts with "fleetctl invite"`,
    )
}

export async function isAlive({ client }: Fleet, node: string): Promise<boolean> {
  const { members } = await client.call('GET /v1/members')
  return members.some(({ id, status }) => id === node && status === 'alive')
}

/**
 * Joins a host to the fleet with a one-time invite. The invite is sent over the API, so that it never appears in a file
 * or on a command line.
 */
export async function join(
  context: Context,
  { host, node }: { host: Host; node: string },
  { fleet, operator, labels }: { fleet: Fleet; operator: KeyPair; labels: Labels },
): Promise<void> {
  const { tags, ...place } = labels
  const options = { ...place, ...(tags && { tag: tags }), once: true, ttl: INVITE_TTL_MS } as const
  const { token } = await createInvite({ ...context, client: fleet.client }, options, operator)
  await host.client.call('POST /v1/join', { body: { token } })
  for (const until = Date.now() + JOIN_TIMEOUT_MS; !(await isAlive(fleet, node));) {
    if (Date.now() > until)
      throw new FleetError(
        'timeout',
        `the host accepted the invite, but is not a live member after ${JOIN_TIMEOUT_MS / 1000} s; see: fleetctl --api ${host.client.address} doctor`,
      )
    await sleep(POLL_MS, undefined, { signal: context.signal })
  }
}

// Membership changes that both the HTTP API and the Serf RPC server offer.

import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  type Address,
  FleetError,
  type InviteToken,
  isLiving,
  isReachable,
  isToken,
  type Join,
  type Joined,
  parseToken,
  type Tags,
  type TagsChange,
  toFleetError,
} from '../../../protocol/index.ts'
import { wallClock } from '../../base/clock.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { DialError, parseAddress, RefusedError } from '../../network/index.ts'
import type { ClusterDeps, ServerDeps } from '../deps.ts'
import { memberFinder } from './member-finder.ts'

const JOIN_TIMEOUT_MS = 5_000

/** Redeems an invite, or dials members of the current fleet. Throws `unavailable` if no address answered. */
export async function joinFleet({ cluster }: ServerDeps, join: Join, signal: AbortSignal): Promise<Joined> {
  const { members } = memberFinder(cluster)
  let addresses: readonly Address[]
  if ('token' in join) {
    if (!isToken(join.token))
      throw new FleetError(
        'bad-input',
        'cannot join the fleet: the given value is not an invite token; get one with "fleetctl invite" on a member',
      )
    const token = readToken(cluster, join.token)
    await cluster.enter(token)
    addresses = token.bootstrap
  } else {
    cluster.trust.demand()
    addresses = join.addresses.map(parseAddress)
  }
  const reached: string[] = []
  const failed: { address: string; reason: string }[] = []
  await Promise.all(
    addresses.map(async address => {
      members().join([address])
      try {
        await cluster.network.connect(undefined, [address], timeLimit(JOIN_TIMEOUT_MS, signal))
        reached.push(address)
      } catch (error) {
        failed.push({ address, reason: whyNotReached(error) })
      }
    }),
  )
  if (reached.length === 0 && failed.length > 0) {
    throw new FleetError(
      'unavailable',
      `no member answered: ${failed.map(({ address, reason }) => `${address}: ${reason}`).join('; ')}; the daemon keeps retrying in the background`,
    )
  }
  return { fleet: cluster.trust.demand().fleet, reached, failed }
}

/** Parses an invite token. Treats an expired token like a refused join: logs it and reports it to `fleetctl doctor`. */
function readToken(cluster: ClusterDeps, text: string): InviteToken {
  try {
    return parseToken(text, wallClock())
  } catch (error) {
    if (toFleetError(error).detail.refusal === 'token-expired') cluster.trust.tokenExpired()
    throw error
  }
}

function whyNotReached(error: unknown): string {
  for (let cause = error; cause instanceof Error; cause = cause.cause)
    if (cause instanceof RefusedError) return cause.message
  const isStranger = error instanceof DialError && error.failure === 'stranger'
  return isStranger ? 'the peer at this address is not a member of this fleet' : (error as Error).message
}

/**
 * Marks a failed or overdue node as left. With `prune`, also removes the node from the member list. Throws `refused` if
 * the node is alive or away.
 */
export function forceLeave({ cluster }: ServerDeps, reference: string, prune: boolean): void {
  const { list, find } = memberFinder(cluster)
  // A rebuilt host reuses its name, so apply the command to every departed member with that name.
  const gone = list().filter(member => member.name === reference && !isLiving(member))
  for (const member of gone.length > 0 ? gone : [find(reference)]) dismiss(cluster, member, prune)
}

function dismiss(cluster: ClusterDeps, { id, name, status }: MemberSnapshot, prune: boolean): void {
  const revoke = `only if it must never rejoin, run "fleetctl revoke ${name} --reason ..."`
  if (isReachable({ status }))
    throw new FleetError(
      'refused',
      `cannot mark ${name} as left: it is alive; run "fleetctl leave" on it, or if it has just gone down, wait until "fleetctl members" lists it as failed; ${revoke}`,
    )
  if (status === 'away')
    throw new FleetError(
      'refused',
      `cannot mark ${name} as left: it is away (offline), which is normal for an intermittent host; wait until "fleetctl members" lists it as overdue; ${revoke}`,
    )
  if (status === 'left' && !prune) return
  memberFinder(cluster).members().dismiss(id, prune)
  cluster.audit.note({
    kind: 'force-leave',
    subject: id,
    by: 'fleetctl',
    text: `${name} (${status}) was marked as left${prune ? ' and removed from the member list' : ''}`,
  })
}

export async function changeTags({ cluster }: ServerDeps, change: TagsChange): Promise<Tags> {
  const before = memberFinder(cluster).members().record().tags
  const kept = Object.entries({ ...before, ...change.set }).filter(([key]) => !change.delete.includes(key))
  // Sorted by key, because Serf clients send tags in random order.
  const tags = Object.fromEntries(kept.sort(([a], [b]) => (a < b ? -1 : 1)))
  await cluster.changeTags(tags)
  return { tags }
}

import pLimit from 'p-limit'
import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  capabilitiesOf,
  FleetError,
  isReachable,
  LIMITS,
  type SecretDelivery,
  secretTitle,
  toFleetError,
} from '../../../protocol/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { SecretEntry } from './entry.ts'
import { type Holder, pack } from './holder.ts'
import type { SecretPeers } from './peers.ts'
import { CERTIFICATE, STORE } from './wire.ts'

const CONCURRENCY = 32
/** The time limit for delivering a secret. Hosts that are not reached in time get it later from their peers. */
const TIMEOUT_MS = 5_000
/** The delays before further tries for a metered host, which asks its peers only once a day or on a new link. */
const METERED_RETRY_MS = [5_000, 30_000, 5 * 60_000]
/** The maximum number of hosts listed in an error message. */
const MAX_NAMED = 5

/** Sends a secret entry to every group member that may hold it. Throws unless at least one stores it on disk. */
export async function publish(
  { peers, holder, stopping }: { readonly peers: SecretPeers; readonly holder: Holder; readonly stopping: AbortSignal },
  entry: SecretEntry,
  outer: AbortSignal,
): Promise<SecretDelivery[]> {
  const deadline = timeLimit(TIMEOUT_MS, outer)

  async function deliver(member: MemberSnapshot, signal: AbortSignal): Promise<SecretDelivery['outcome']> {
    if (!capabilitiesOf(member).holdsSecrets) return 'too-old'
    if (!isReachable(member)) return 'unreachable'
    const isSelf = member.id === peers.self
    const certificate = isSelf ? peers.certificate() : await peers.ask(member.id, CERTIFICATE, null, signal)
    if (!peers.admission(member.id, certificate)(entry.statement)) return 'not-admitted'
    await (isSelf ? holder.accept(entry) : peers.ask(member.id, STORE, pack(entry), signal))
    return 'stored'
  }

  async function deliverLater(member: MemberSnapshot): Promise<void> {
    for (const delayMs of METERED_RETRY_MS) {
      await pause(delayMs, stopping)
      if (stopping.aborted || (await deliver(member, stopping).catch(() => undefined)) !== undefined) return
    }
  }

  const missed: MemberSnapshot[] = []
  async function report(member: MemberSnapshot): Promise<SecretDelivery> {
    const host = { node: member.id, name: member.name }
    try {
      return { ...host, outcome: await deliver(member, deadline), reason: '' }
    } catch (error) {
      if (member.metered) missed.push(member)
      return { ...host, outcome: 'failed', reason: toFleetError(error).message.slice(0, LIMITS.reason) }
    }
  }

  const { group, name } = entry.statement.body
  const limit = pLimit(CONCURRENCY)
  const members = peers.members(group).sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
  const deliveries = await Promise.all(members.map(member => limit(report, member)))
  if (deliveries.some(({ outcome }) => outcome === 'stored')) {
    for (const member of missed) void deliverLater(member)
    return deliveries
  }
  const causes = deliveries.slice(0, MAX_NAMED).map(delivery => causeOf(delivery, group))
  throw new FleetError(
    deliveries.some(({ outcome }) => outcome === 'unreachable' || outcome === 'failed') ? 'unavailable' : 'refused',
    `no host stored secret ${secretTitle(name)}: ${causes.join('; ') || `group ${group} has no members`}`,
  )
}

function causeOf({ name, outcome, reason }: SecretDelivery, group: string): string {
  if (outcome === 'not-admitted')
    return `${name} did not join with an invite for group ${group} (add --allow-host ${name})`
  if (outcome === 'too-old') return `fleetd on ${name} is too old to store secrets (upgrade it)`
  return outcome === 'unreachable' ? `${name} is unreachable` : `${name}: ${reason}`
}

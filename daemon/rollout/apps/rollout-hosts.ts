import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  type HostProgress,
  isReachable,
  type Millis,
  type NodeId,
  type Plan,
  type RolloutHost,
  type Statement,
} from '../../../protocol/index.ts'
import { type AppState, hasBit, isFenced } from '../../../rollout/index.ts'
import { awaitedOffline, isOffline } from './devices.ts'
import { type AppPeers, canBeAsked } from './peers.ts'

/** Hosts that are asked for their stage at a time: those with a permit, those that failed, and the next in line. */
const MAX_FOLLOWED = 32
const NO_PROGRESS: HostProgress = { steps: [], problem: null, failure: null }

interface Lookup {
  readonly peers: Pick<AppPeers, 'report'>
  find(node: NodeId): MemberSnapshot | undefined
  now(): Millis
}

/** Each host of a rollout's roster, with its outcome and its stage. */
export async function rolloutHosts(
  value: AppState,
  plan: Statement<Plan>,
  { peers, find, now }: Lookup,
  signal: AbortSignal,
): Promise<RolloutHost[]> {
  const hosts = plan.body.roster.map(
    (node, at): RolloutHost => ({
      node,
      name: find(node)?.name ?? node,
      ...outcomeOf(value, node, at),
      ...NO_PROGRESS,
    }),
  )
  const urgency = ({ node, outcome }: RolloutHost): number =>
    value.permits.some(permit => permit.node === node)
      ? 0
      : ['failed', 'pending', 'ok', 'written-off'].indexOf(outcome) + 1
  const reachable = hosts.filter(({ node }) => isReachable(find(node)))
  const followed = new Set(reachable.sort((a, b) => urgency(a) - urgency(b)).slice(0, MAX_FOLLOWED))
  const offline = new Set<NodeId>()
  const withProgress = async (host: RolloutHost): Promise<RolloutHost> => {
    const member = find(host.node)
    if (!followed.has(host) || member === undefined || !canBeAsked(member)) return host
    const report = await peers.report(host.node, plan.body.layer, signal).catch(() => undefined)
    if (isOffline(member, report === undefined, now())) offline.add(host.node)
    return report?.plan === plan.id ? { ...host, ...report.progress } : host
  }
  const asked = await Promise.all(hosts.map(withProgress))
  const awaited = new Set(awaitedOffline(value, plan.body, find, offline))
  return asked.map(host => (awaited.has(host.node) ? { ...host, awaitedOffline: true } : host))
}

function outcomeOf(value: AppState, node: NodeId, index: number): Pick<RolloutHost, 'outcome' | 'passedOver'> {
  if (hasBit(value.failed, index)) return { outcome: 'failed' }
  const outcome = hasBit(value.ok, index) ? 'ok' : 'pending'
  if (!hasBit(value.writtenOff, index)) return { outcome }
  if (isFenced(value, node)) return { outcome: 'written-off' }
  return outcome === 'ok' ? { outcome } : { outcome: 'written-off', passedOver: true }
}

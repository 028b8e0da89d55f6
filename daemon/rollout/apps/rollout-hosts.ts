import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  capabilitiesOf,
  type HostProgress,
  isReachable,
  type Millis,
  type NodeId,
  type Plan,
  type RolloutHost,
  type Statement,
} from '../../../protocol/index.ts'
import { type AppState, hasBit, isOver, isWrittenOff } from '../../../rollout/index.ts'
import { mapInTurns, nextTurn } from '../../base/turns.ts'
import { awaitedOffline, isOffline } from './devices.ts'
import { type AppPeers, canBeAsked, type LayerReport } from './peers.ts'
import type { LayerProgressReport } from './progress-feed.ts'

/** The maximum number of hosts whose progress is fetched. Permit holders come first, then failed and pending hosts. */
const MAX_FOLLOWED = 32
const BY_URGENCY: readonly RolloutHost['outcome'][] = ['failed', 'pending', 'ok', 'written-off']
const NO_PROGRESS: HostProgress = { steps: [], problem: null, failure: null }

interface Lookup {
  readonly peers: Pick<AppPeers, 'report' | 'progress'>
  find(node: NodeId): MemberSnapshot | undefined
  now(): Millis
}

/** Lists each host in a rollout's roster, with its outcome and its current stage. */
export async function rolloutHosts(
  app: AppState,
  plan: Statement<Plan>,
  { peers, find, now }: Lookup,
  signal: AbortSignal,
): Promise<RolloutHost[]> {
  const hosts = await mapInTurns(
    plan.body.roster.entries(),
    ([at, node]): RolloutHost => ({
      node,
      name: find(node)?.name ?? node,
      ...outcomeOf(app, node, at),
      ...NO_PROGRESS,
    }),
  )
  const holders = new Set(app.permits.map(({ node }) => node))
  const reachable = hosts.filter(({ node }) => isReachable(find(node)))
  const followed = [
    ...reachable.filter(({ node }) => holders.has(node)),
    ...BY_URGENCY.flatMap(each => reachable.filter(({ node, outcome }) => outcome === each && !holders.has(node))),
  ].slice(0, MAX_FOLLOWED)
  const offline = new Set<NodeId>()
  const withProgress = async (host: RolloutHost): Promise<RolloutHost> => {
    const member = find(host.node)
    if (member === undefined || !canBeAsked(member)) return host
    // Yield to the event loop between hosts, because each may need a new connection.
    await nextTurn()
    // Use pushed progress where supported, but poll intermittent devices: only a request shows whether they are online.
    const pushes = capabilitiesOf(member).pushesProgress && member.class !== 'intermittent'
    const report = await (pushes
      ? peers.progress.read(member, plan.body.layer, last => occasionToAsk(app, plan, host, last))
      : peers.report(host.node, plan.body.layer, signal)
    ).catch(() => undefined)
    if (isOffline(member, report === undefined, now())) offline.add(host.node)
    if (report?.plan !== plan.id) return host
    const fetching = member.layers.find(({ layer, state }) => layer === plan.body.layer && state === 'fetching')
    const steps = stepsToShow(plan.body, report)
    return { ...host, ...report.progress, steps, ...(fetching && { fetched: fetching.progress }) }
  }
  const answers = new Map(await Promise.all(followed.map(async host => [host, await withProgress(host)] as const)))
  const asked = hosts.map(host => answers.get(host) ?? host)
  const awaited = new Set(awaitedOffline(app, plan.body, find, offline))
  return asked.map(host => (awaited.has(host.node) ? { ...host, awaitedOffline: true } : host))
}

/**
 * Selects the progress steps to display. For a plan with `coordination: local`, past waiting steps are hidden, since
 * the host asks no voter for a permit. Once such an update has finished, all its steps are hidden, since a device may
 * report them long afterwards.
 */
function stepsToShow(
  { coordination, image }: Plan,
  report: LayerProgressReport & Partial<Pick<LayerReport, 'status'>>,
): HostProgress['steps'] {
  const { steps } = report.progress
  if (coordination !== 'local') return steps
  if (report.status?.digest === image && report.status.state === 'running') return []
  // Keep a waiting step only if the host is still waiting, because the reason is then useful.
  return steps.filter(step => step.stage !== 'waiting' || step === steps.at(-1))
}

/**
 * Decides whether to ask a host for its progress, because its last pushed report does not explain its outcome. The next
 * push could come too late, since clients stop polling once the ledger shows the result.
 *
 * Returns '' if no request is needed, and otherwise a key for which `ProgressFeed.read` sends one request.
 */
function occasionToAsk(
  { phase }: AppState,
  plan: Statement<Plan>,
  { outcome }: RolloutHost,
  last: LayerProgressReport,
): string {
  const { steps, failure } = last.plan === plan.id ? last.progress : NO_PROGRESS
  const isExplained = {
    ok: steps.at(-1)?.stage === 'checking' && phase !== 'paused',
    failed: failure !== null && !isOver(phase),
    pending: !isOver(phase) && phase !== 'paused',
    'written-off': true,
  }[outcome]
  return isExplained ? '' : `${plan.id} ${outcome} ${isOver(phase) || phase === 'paused' ? phase : ''}`
}

function outcomeOf(app: AppState, node: NodeId, index: number): Pick<RolloutHost, 'outcome' | 'passedOver'> {
  if (hasBit(app.failed, index)) return { outcome: 'failed' }
  const outcome = hasBit(app.ok, index) ? 'ok' : 'pending'
  if (!hasBit(app.writtenOff, index)) return { outcome }
  if (isWrittenOff(app, node)) return { outcome: 'written-off' }
  return outcome === 'ok' ? { outcome } : { outcome: 'written-off', passedOver: true }
}

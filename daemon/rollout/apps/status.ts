import type { MemberSnapshot } from '../../../membership/index.ts'
import type { AppHost, AppView, Blocked, Digest, Health, LayerStatus } from '../../../protocol/index.ts'
import { UNDEPLOY_VERSIONS } from '../../../protocol/index.ts'
import type { HistoryEntry, LedgerValue } from '../../../rollout/index.ts'
import { isDenied } from '../../../rollout/index.ts'
import { type Observed, type ObservedGroup, observeLayer } from './observe.ts'
import { type AppPeers, isReachable } from './peers.ts'

export interface GroupState extends ObservedGroup {
  /** The reason for the ledger's phase, with host names filled in. */
  readonly reason: string
  readonly blocked: Blocked | undefined
}

/** The apps of one group: what its ledger wants, beside what its members run. */
export async function appStatuses(
  group: GroupState,
  filter: { readonly app: string | undefined; readonly undeployed: boolean },
  peers: AppPeers,
  signal: AbortSignal,
): Promise<AppView[]> {
  const { value, members } = group
  const names = new Set([
    ...Object.keys(value.targets),
    ...members.flatMap(member => member.layers.map(({ layer }) => layer)),
    ...(hasEnded(value) ? [] : value.history.slice(-1).map(({ layer }) => layer)),
  ])
  const wanted = [...names].filter(name => name === (filter.app ?? name)).sort()
  const apps = await Promise.all(wanted.map(app => appStatus(app, group, peers, signal)))
  return apps.filter(app => filter.undeployed || app.hosts.length > 0 || isActive(app))
}

const hasEnded = ({ phase }: Pick<LedgerValue, 'phase'>): boolean =>
  phase === 'done' || phase === 'rolled-back' || phase === 'aborted'

const isActive = ({ rollout }: AppView): boolean => rollout !== null && !hasEnded(rollout)

/** Whether an image is one that `undeploy` rolls out. Checks the version, since the manifest may be gone. */
const isUndeployment = (version: string | null): boolean =>
  Object.values(UNDEPLOY_VERSIONS).some(each => version?.endsWith(`:${each}`))

async function appStatus(app: string, group: GroupState, peers: AppPeers, signal: AbortSignal): Promise<AppView> {
  const { value } = group
  const newest = value.history.at(-1)
  const rollout = newest?.layer === app && value.phase !== 'done' ? newest : undefined
  const target = value.targets[app]
  const { manifest, involved } = await observeLayer(app, group, peers, { asks: 'all', signal })
  const hosts = involved.map((seen): AppHost => {
    const { member, layer, standing } = seen
    return {
      ...{ node: member.id, name: member.name, reachable: isReachable(member) },
      ...{ digest: layer?.digest ?? null, version: layer?.version ?? null },
      health: healthOf(member, layer),
      problem: problemOf(seen, target),
      ...(standing === undefined ? {} : { standing }),
    }
  })
  const onTarget = hosts.filter(({ digest }) => digest === target)
  return {
    app,
    group: value.group,
    target:
      target === undefined
        ? null
        : { digest: target, version: manifest ? `${manifest.name}:${manifest.version}` : versionOf(target, value) },
    rollout:
      rollout === undefined
        ? null
        : {
            generation: rollout.generation,
            phase: value.phase,
            image: { digest: rollout.image, version: rollout.version },
            reason: group.reason,
            ...(group.blocked === undefined ? {} : { blocked: group.blocked }),
          },
    earlier: earlierOf(app, group, involved),
    pace: paceOf(app, group),
    onTarget: onTarget.length,
    healthy: onTarget.filter(({ health }) => health === 'passing').length,
    hosts,
  }
}

/**
 * The app's earlier images, newest first. The ledger keeps only a few generations for all apps, so this adds the
 * lineages of their plans, and falls back to the hosts' spare slots.
 */
function earlierOf(app: string, { value, plan }: GroupState, hosts: readonly Observed[]): AppView['earlier'] {
  const target = value.targets[app]
  const own = value.history.filter(({ layer }) => layer === app)
  const isDone = (past: HistoryEntry): boolean => (past.end ?? value).phase === 'done'
  // A lineage lists only generations that stayed done, since nothing can undo one after the next has started.
  const completed = [...own.flatMap(past => plan(past.plan)?.body.lineage ?? []), ...own.filter(isDone)]
    .filter(({ image, version }) => image !== target && !isUndeployment(version))
    .map(({ image, version }) => [image, { digest: image, version }] as const)
  const hasForgotten = (value.history[0]?.generation ?? 1) > 1
  if (completed.length > 0 || !hasForgotten) return [...new Map(completed.toReversed()).values()]
  const previous = hosts.find(({ layer, report }) => layer?.digest === target && report?.previous)?.report?.previous
  const isUsable = previous != null && previous.digest !== target && !isDenied(value, previous.digest)
  return isUsable && !isUndeployment(previous.version) ? [previous] : []
}

function paceOf(app: string, { value, plan }: GroupState): AppView['pace'] {
  const plans = value.history
    .filter(past => past.layer === app && !isUndeployment(past.version))
    .flatMap(past => plan(past.plan)?.body ?? [])
  const last = plans.findLast(({ purpose }) => purpose === undefined) ?? plans.at(-1)
  if (last === undefined) return null
  const { strategy, minHealthy, deadline, maxUnavailable } = last
  return { maxUnavailable: strategy === 'at-once' ? 1 : maxUnavailable, minHealthy, deadline }
}

const versionOf = (image: Digest, { history }: LedgerValue): string | null =>
  history.findLast(past => past.image === image)?.version ?? null

/** An unreachable host's last report is stale. An older fleetd reports only the combined health of its layers. */
function healthOf(member: MemberSnapshot, layer: LayerStatus | undefined): Health {
  if (!isReachable(member) || layer === undefined || layer.digest === null) return 'unknown'
  return layer.health ?? member.health
}

/** Why a host is not healthy on the target. */
function problemOf({ member, layer, report, standing }: Observed, target: Digest | undefined): string | null {
  if (!isReachable(member)) return `the host is ${member.status}`
  if (member.drained !== null) return `the host is drained${member.drained && `: ${member.drained}`}`
  if (layer === undefined && standing?.state === 'unselected') return null
  if (layer === undefined)
    return member.features.includes('releases')
      ? 'it does not have the app; it is still fetching it, or it refuses releases (see the setting "releases")'
      : `its fleetd ${member.version} is too old to run releases; upgrade it`
  if (layer.digest !== null && healthOf(member, layer) !== 'passing')
    return report?.reason ?? ((member.layers.length === 1 && member.reason) || 'its checks do not pass')
  if (standing !== undefined && standing.state !== 'unselected') {
    const remedy = standing.state === 'held' && standing.remedy !== undefined ? ` (${standing.remedy})` : ''
    return `it runs ${layer.version ?? 'nothing'}: ${standing.reason}${remedy}`
  }
  if (standing === undefined && layer.digest !== target)
    return `it runs ${layer.version ?? 'nothing'}: ${report?.explanation || layer.state}`
  if (layer.settingsChanged === true)
    return `its configuration has other run settings than it runs with; apply them with "fleetctl restart ${layer.layer}"`
  return null
}

import {
  type AppHost,
  type AppView,
  type Digest,
  isReachable,
  isStop,
  isUndeployment,
  type LastSeen,
  type Millis,
  millis,
  problemText,
  type RolloutStatusView,
  runningName,
  stoppedIn,
} from '../../../protocol/index.ts'
import {
  type AppState,
  appState,
  appsOf,
  completed,
  dataOf,
  dataProblemOf,
  hostCauseOf,
  hostsAtLayerLimit,
  isAsInstalled,
  isDenied,
  isOver,
  isStopped,
  isWrittenOff,
  layerHealthOf,
  needsAnything,
} from '../../../rollout/index.ts'
import { leadMs } from '../../base/clock.ts'
import { mapInTurns } from '../../base/turns.ts'
import { labelsOf } from '../host-labels.ts'
import { requirementsOf } from '../placement/requirements.ts'
import { memoryShortage, portShortage } from '../placement/shortages.ts'
import { isOffline, releasesBehind } from './devices.ts'
import { type Observed, observeLayer } from './observe.ts'
import type { AppPeers } from './peers.ts'
import { type ProblemSources, problemsOf } from './problems.ts'
import { stackOf } from './stack-membership.ts'

export interface GroupState extends ProblemSources {
  statusOf(app: string): Pick<RolloutStatusView, 'reason' | 'blocked' | 'remedy'>
  /** Absent for a host's local ledger. */
  domainsOf?(app: string): Promise<Pick<AppView, 'domains' | 'isIngress'>>
}

export interface AppFilter {
  readonly app: string | undefined
  readonly stack?: string | undefined
  readonly undeployed: boolean
}

/** Builds the status of each app in a group, comparing the ledger's desired state with what the members run. */
export async function appStatuses(
  group: GroupState,
  filter: AppFilter,
  peers: AppPeers,
  signal: AbortSignal,
): Promise<AppView[]> {
  const { value, members } = group
  const names = new Set([
    ...appsOf(value)
      .filter(({ target, phase, stopped }) => target !== null || stopped || !isOver(phase))
      .map(({ layer }) => layer),
    ...members.flatMap(member => member.layers.map(({ layer }) => layer)),
  ])
  // Include an app that was removed from the ledger, because hosts keep the app's data until a purge.
  if (filter.undeployed && filter.app !== undefined && appState(value, filter.app).isRemoved) names.add(filter.app)
  const prefix = filter.stack === undefined ? '' : `${filter.stack}-`
  const wanted = [...names].filter(name => name === (filter.app ?? name) && name.startsWith(prefix)).sort()
  const found = await Promise.all(wanted.map(app => appStatus(app, group, peers, signal)))
  const apps = found.filter(({ stack }) => filter.stack === undefined || stack?.name === filter.stack)
  return apps.filter(app => filter.undeployed || app.hosts.length > 0 || isActive(app) || app.placement !== undefined)
}

const isActive = ({ rollout }: AppView): boolean => rollout !== null && !isOver(rollout.phase)

async function appStatus(name: string, group: GroupState, peers: AppPeers, signal: AbortSignal): Promise<AppView> {
  const { app, manifest, involved } = await observeLayer(name, group, peers, { asks: 'all', signal })
  const rollout = app.plan === null || app.phase === 'done' ? undefined : app.history.at(-1)
  const target = app.target?.image
  const { reason, blocked, remedy } = group.statusOf(name)
  const hosts = await mapInTurns(involved, seen => hostView(seen, group.now))
  const onTarget = hosts.filter(({ digest, standing }, at) => {
    const { layer } = involved[at]!
    return standing === undefined && (digest === target || (layer !== undefined && isAsInstalled(layer, app)))
  })
  const hasNeeds = manifest && needsAnything(requirementsOf(manifest.kind, manifest.release))
  const mayHaveDomains = !isOver(app.phase) || (manifest?.release?.run.domains ?? manifest?.release?.run.ingress)
  const stack = stackOf(app, manifest, group.plan)
  const shortages = hasNeeds ? await shortagesOf(app, group) : {}
  const stopped = stoppedIn(manifest)
  return {
    app: name,
    group: app.group,
    target:
      target === undefined
        ? null
        : { digest: target, version: manifest ? `${manifest.name}:${manifest.version}` : versionOf(target, app) },
    rollout:
      rollout === undefined
        ? null
        : {
            generation: rollout.generation,
            phase: app.phase,
            image: { digest: rollout.image, version: rollout.version },
            reason,
            ...(group.plan(rollout.plan)?.body.purpose === 'rollback' && { isRollback: true }),
            ...(app.local
              ? { local: true, ...(app.terms?.expires == null ? {} : { expires: app.terms.expires }) }
              : {}),
            ...(blocked === undefined ? {} : { blocked }),
            ...(remedy === undefined ? {} : { remedy }),
          },
    earlier: earlierOf(app, group, involved).filter(({ digest }) => digest !== stopped?.image),
    pace: paceOf(app, group, involved),
    onTarget: onTarget.length,
    healthy: onTarget.filter(({ health }) => health === 'passing').length,
    hosts,
    ...(await problemsOf(app, manifest, group)),
    ...(stopped && { stopped: { digest: stopped.image, version: `${manifest!.name}:${stopped.version}` } }),
    ...(app.placement === null ? {} : { placement: app.placement }),
    ...(app.assignment === null ? {} : { assigned: app.assignment.length }),
    ...(stack && { stack }),
    ...dataViewOf(app, group),
    ...shortages,
    ...(mayHaveDomains && !stopped ? await group.domainsOf?.(name) : {}),
    ...(app.assignment === null ? {} : layerLimitOf(app, group)),
  }
}

function dataViewOf(app: AppState, { value, members, plan: plans }: GroupState): Pick<AppView, 'data'> {
  const view = { value, members, labelsOf, plans }
  const { hosts } = dataOf(view, app)
  const [problem, hidden] = [
    isStopped(app) ? undefined : dataProblemOf(view, app, hosts),
    hosts.every(host => host.hidden),
  ]
  if (hosts.length === 0 && problem === undefined) return {}
  const arrived = app.moves && { arrivedOn: app.moves.arrived.map(({ node }) => node) }
  return {
    data: { hosts: hosts.map(({ name }) => name), ...(hidden && { hidden }), ...arrived, ...(problem && { problem }) },
  }
}

function layerLimitOf(app: AppState, { value, members, now }: GroupState): Pick<AppView, 'atLayerLimit'> {
  const full = hostsAtLayerLimit({ value, members, labelsOf, now: now(), watchingSince: now() }, app)
  return full.length === 0 ? {} : { atLayerLimit: full.map(({ name }) => name) }
}

async function shortagesOf(app: AppState, group: GroupState): Promise<Pick<AppView, 'memory' | 'ports'>> {
  const { value, members, requirements, now } = group
  await requirements.load(value)
  const view = { value, members, labelsOf, requirements, now: now(), watchingSince: now() }
  const [memory, ports] = [memoryShortage(view, app), portShortage(view, app)]
  return { ...(memory && { memory }), ...(ports && { ports }) }
}

/**
 * Lists the app's earlier images, newest first. The ledger keeps only a few rollouts. Older images come from the image
 * history (`lineage`) in those rollouts' plans or, failing that, from the hosts' spare slots.
 */
function earlierOf(app: AppState, { value: whole, plan }: GroupState, hosts: readonly Observed[]): AppView['earlier'] {
  const target = app.target?.image
  // A plan's `lineage` lists only completed rollouts, and an outcome cannot change once the next rollout has started.
  const earlier = [...app.history.flatMap(past => plan(past.plan)?.body.lineage ?? []), ...completed(app)]
    .filter(({ image, version }) => image !== target && !isUndeployment(version) && !isStop(version))
    .map(({ image, version }) => [image, { digest: image, version }] as const)
  const hasForgotten = appsOf(whole).flatMap(({ history }) => history).length < whole.generation
  if (earlier.length > 0 || !hasForgotten) return [...new Map(earlier.toReversed()).values()]
  const previous = hosts.find(({ layer, report }) => layer?.digest === target && report?.previous)?.report?.previous
  const isUsable = previous != null && previous.digest !== target && !isDenied(app, previous.digest)
  return isUsable && !isUndeployment(previous.version) ? [previous] : []
}

function paceOf(app: AppState, { plan, members }: GroupState, hosts: readonly Observed[]): AppView['pace'] {
  const deploys = app.history.filter(({ version }) => !isUndeployment(version) && !isStop(version))
  const plans = deploys.flatMap(past => plan(past.plan)?.body ?? [])
  const last = plans.findLast(({ purpose }) => purpose === undefined) ?? plans.at(-1)
  if (last === undefined) return null
  const { strategy, minHealthy, deadline, maxUnavailable, zones, orderBy } = last
  const isSteady = ({ member, layer, standing }: Observed): boolean =>
    member.class !== 'intermittent' && (layer !== undefined || standing?.state !== 'unselected')
  const isLocal = last.coordination === 'local' && (members.length === 1 || !hosts.some(isSteady))
  return {
    maxUnavailable: strategy === 'at-once' ? app.budget.hosts : maxUnavailable,
    ...(zones && { maxPerZone: zones.cap }),
    ...(orderBy && { orderBy }),
    minHealthy,
    deadline,
    ...(isLocal && { coordination: 'local' }),
  }
}

const versionOf = (image: Digest, { history }: AppState): string | null =>
  history.findLast(past => past.image === image)?.version ?? null

function hostView(seen: Observed, now: () => Millis): AppHost {
  const { app, member, layer, standing, report, isSilent = false } = seen
  const lastSeen = isOffline(member, isSilent, now()) ? lastSeenOf(seen, now()) : undefined
  // A stopped app loses nothing with its host.
  const cause = !isReachable(member) && layer?.completed === 'stopped' ? undefined : hostCauseOf({ ...seen, lastSeen })
  return {
    node: member.id,
    name: member.name,
    reachable: isReachable(member),
    digest: layer?.digest ?? null,
    version: layer?.version ?? null,
    // A dead device stays listed as alive for minutes, with the health that it last reported.
    health: lastSeen !== undefined || (isSilent && isWrittenOff(app, member.id)) ? 'unknown' : layerHealthOf(seen),
    ...(layer?.completed && { completed: true }),
    ...(layer?.snapshots && { snapshots: layer.snapshots }),
    problem: cause === undefined ? null : problemText(cause),
    ...(lastSeen && { lastSeen: millis(Math.max(0, member.heardAt! - leadMs(now))) }),
    ...(lastSeen?.behind === undefined ? {} : { behind: lastSeen.behind }),
    ...(report?.warnings?.length ? { warnings: report.warnings } : {}),
    ...(standing === undefined ? {} : { standing }),
  }
}

const lastSeenOf = ({ app, plans, member, layer, standing }: Observed, now: Millis): LastSeen => ({
  agoMs: now - member.heardAt!,
  ran: layer === undefined ? 'nothing' : runningName(layer),
  behind: standing?.state === 'unselected' ? undefined : releasesBehind(app, plans, layer?.digest ?? null),
})

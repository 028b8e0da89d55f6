// How the page sums up an app, and arranges many.
import type { Alert } from '../../../../protocol/alerts.ts'
import { isGoingForward } from '../../../../protocol/api/page-actions.ts'
import type { AppHost, AppView } from '../../../../protocol/index.ts'
import { type Condition, compare, type Fleet } from './fleet.ts'
import { numberOf } from './format.ts'
import { appHealthOf, type LayerHealth } from './health.ts'

export const isRollingOut = (app: AppView): boolean => isGoingForward(app) || app.rollout?.phase === 'reversing'

export interface Instances {
  /** The health of each host that should run the app. */
  readonly healths: readonly LayerHealth[]
  readonly failing: readonly AppHost[]
  /** How many pass their checks, on any release. */
  readonly serving: number
  readonly wanted: number
}

export function instancesOf(fleet: Fleet, app: AppView): Instances {
  const hosts = app.hosts.filter(({ standing }) => standing?.state !== 'unselected')
  const healths = hosts.map(host => appHealthOf(fleet, app, host))
  return {
    healths,
    // A program that keeps exiting is starting much of the time.
    failing: hosts.filter(
      ({ health }, at) =>
        healths[at] === 'failing' || (healths[at] === 'changing' && health === 'failing' && !isRollingOut(app)),
    ),
    serving: healths.filter(health => health === 'healthy' || health === 'completed' || health === 'other').length,
    wanted: Math.max(app.placement?.replicas ?? 1, hosts.length),
  }
}

/** Why an app is not green although all of its instances are healthy, by the kind of its trouble. */
const NOTES: Readonly<Record<string, string>> = {
  'job-failing': 'job failing',
  snapshot: 'snapshots behind',
  certificate: 'certificate problem',
  failover: 'failed over',
}

/** An app's mark and the words beside it. `worst` is its worst trouble. Only a whole app is green. */
export function stateOf(
  fleet: Fleet,
  app: AppView,
  worst: { readonly kind: string | undefined; readonly severity: Alert['severity'] } | undefined,
): { readonly condition: Condition; readonly words: string } {
  if (app.stopped !== undefined && !isRollingOut(app)) return { condition: 'away', words: 'stopped' }
  const { healths, serving, wanted } = instancesOf(fleet, app)
  const isAll = (wantedHealth: LayerHealth): boolean => healths.filter(each => each === wantedHealth).length === wanted
  const words = isAll('completed') ? 'completed' : `${numberOf(serving)} of ${numberOf(wanted)} healthy`
  if (worst !== undefined) {
    const note = serving < wanted ? '' : `, ${NOTES[worst.kind ?? ''] ?? `with a ${worst.severity}`}`
    return { condition: worst.severity === 'problem' ? 'failing' : 'suspect', words: words + note }
  }
  if (isRollingOut(app) || healths.includes('changing')) return { condition: 'changing', words }
  if (isAll('healthy') || isAll('completed')) return { condition: 'well', words }
  return { condition: isAll('unknown') ? 'unknown' : 'suspect', words }
}

export interface AppGroup {
  readonly group: string
  /** The apps of no stack come first, under the name undefined. */
  readonly stacks: readonly { readonly stack: string | undefined; readonly apps: readonly AppView[] }[]
}

/** Arranges the apps that match `text` by group and stack, each in the order of their names. */
export function arrange(apps: readonly AppView[], text: string): AppGroup[] {
  const wanted = text.trim().toLowerCase()
  const sorted = apps
    .filter(({ app, group, target, domains = [] }) =>
      [app, group, target?.version, ...domains.map(({ url }) => url)].some(each =>
        each?.toLowerCase().includes(wanted),
      ),
    )
    .sort(
      (a, b) => compare(a.group, b.group) || compare(a.stack?.name ?? '', b.stack?.name ?? '') || compare(a.app, b.app),
    )
  return [...Map.groupBy(sorted, ({ group }) => group)].map(([group, members]) => ({
    group,
    stacks: [...Map.groupBy(members, ({ stack }) => stack?.name)].map(([stack, apps]) => ({ stack, apps })),
  }))
}

/**
 * The release that a rollback returns to: the target if a rollout was aborted halfway, and otherwise
 * the one before it.
 */
export function previousRelease(app: AppView): AppView['target'] {
  const { target, rollout, hosts, earlier } = app
  const isAbandoned =
    rollout?.phase === 'aborted' &&
    rollout.image.digest !== target?.digest &&
    hosts.some(({ digest }) => digest === rollout.image.digest)
  return isAbandoned ? target : (earlier[0] ?? null)
}

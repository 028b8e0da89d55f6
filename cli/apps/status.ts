import type { AppHost, AppView } from '../../protocol/api/index.ts'
import type { Context } from '../context.ts'
import { type TableColumn, table } from '../output/table.ts'
import { plain, plural } from '../output/text.ts'
import { lostQuorums, quorumError, showAfterQuorumLoss } from '../rollouts/quorum.ts'
import { reasonsOf } from '../rollouts/reasons.ts'
import { readApps, requireApp, settledTarget } from './group.ts'
import { leftRunning, missingReplicas, overcommittedHosts, USE_PLACEMENT } from './misplaced.ts'
import { byText } from './preflight.ts'

/** Hosts with a problem that are listed for each app, unless one app was asked for. */
const MAX_LISTED = 10

/** How many hosts should run the target. */
const selected = ({ hosts, placement }: AppView): number =>
  Math.max(placement?.replicas ?? 0, hosts.filter(({ standing }) => standing?.state !== 'unselected').length)

const isHealthy = (app: AppView): boolean => app.healthy > 0 && app.healthy === selected(app)

/** A local rollout may wait for devices for months, so its release is shown as the target. */
function settled(app: AppView): AppView {
  const target = settledTarget(app)
  if (target === app.target) return app
  const hosts = app.hosts.filter(({ digest }) => digest === target?.digest)
  return { ...app, target, onTarget: hosts.length, healthy: hosts.filter(({ health }) => health === 'passing').length }
}

const COLUMNS: readonly TableColumn<AppView>[] = [
  { head: 'APP', cell: ({ app }) => app },
  { head: 'GROUP', cell: ({ group }) => group },
  { head: 'TARGET', cell: ({ target }) => (target === null ? '' : (target.version ?? target.digest.slice(0, 12))) },
  { head: 'ON TARGET', cell: app => `${app.onTarget}/${selected(app)}`, align: 'right' },
  {
    head: 'HEALTHY',
    cell: app => ({ text: `${app.healthy}/${selected(app)}`, tint: isHealthy(app) ? 'green' : 'red' }),
    align: 'right',
  },
  { head: 'ROLLOUT', cell: ({ rollout }) => (rollout === null ? '' : `${rollout.image.version} ${rollout.phase}`) },
]

export async function status(
  context: Context,
  app: string | undefined,
  { group }: { readonly group?: string },
): Promise<undefined> {
  const [answer, lost] = await Promise.all([readApps(context, { app, group }), lostQuorums(context, group)])
  if (app !== undefined && answer.apps.length === 0) {
    const unreadable = lost.find(each => answer.unknown.includes(each.group))
    if (unreadable !== undefined) throw quorumError(unreadable)
    await requireApp(context, app, group)
  }
  const misplaced = context.json ? [] : await Promise.all(answer.apps.map(each => placementProblem(context, each)))
  showAfterQuorumLoss(context, lost, answer, () => {
    const { apps, unknown } = answer
    const unreadable = unknown.map(name => `group ${name}: its ledger cannot be read; see "fleetctl doctor"`)
    if (apps.length === 0) return unreadable.join('\n') || 'nothing is deployed; start with "fleetctl deploy --init"'
    const details = [
      ...apps.flatMap(each => detailsOf(each, app === undefined ? MAX_LISTED : Number.POSITIVE_INFINITY)),
      ...[...misplaced, ...apps.map(overcommittedHosts)].filter(text => text !== undefined),
      ...unreadable,
    ]
    return [
      table(COLUMNS, apps.map(settled), context.paint, context.width),
      ...(details.length === 0 ? [] : ['', ...details.map(plain)]),
    ].join('\n')
  })
  return
}

async function placementProblem(context: Context, app: AppView): Promise<string | undefined> {
  if (app.placement !== undefined || app.target === null) return missingReplicas(app)
  const params = { digest: app.target.digest }
  // The rest of the status is worth showing even if no reachable member has the manifest.
  const manifest = await context.client.call('GET /v1/manifests/:digest', { params }).catch(() => undefined)
  const text = manifest?.release && (await leftRunning(context, app, manifest.release))
  return text && `${text}; to stop it there, ${USE_PLACEMENT}`
}

function detailsOf({ app, group, rollout, hosts }: AppView, most: number): string[] {
  const withProblems = hosts
    .filter(({ problem }) => problem !== null)
    .sort((a, b) => Number(a.behind === 0) - Number(b.behind === 0))
  const others = hosts.filter(({ standing }) => standing?.state === 'unselected').length
  const warnings = hosts.flatMap(({ name, warnings = [] }) => warnings.map(text => ({ name, text })))
  const line = ({ name, problem }: AppHost): string => `${app} on ${name}: ${problem}`
  return [
    ...(rollout === null || reasonsOf(rollout) === ''
      ? []
      : [`${app} in ${group}: ${rollout.image.version} ${rollout.phase}: ${reasonsOf(rollout)}`]),
    ...(others === 0 ? [] : [`${app} in ${group}: the target does not select ${plural(others, 'other host')}`]),
    ...byText(warnings)
      .slice(0, most)
      .map(text => `${app} on ${text}`),
    ...withProblems.slice(0, most).map(line),
    ...(withProblems.length > most
      ? [`${app}: ${withProblems.length - most} more hosts; see "fleetctl status ${app}"`]
      : []),
  ]
}

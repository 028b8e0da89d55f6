import type { AppHost, AppView, GroupVoters } from '../../../protocol/api/index.ts'
import { describeSnapshots } from '../../../protocol/api/snapshot-status.ts'
import type { Context } from '../../context.ts'
import { tableFor } from '../../output/table.ts'
import { plain, plural } from '../../output/text.ts'
import { lostQuorums, quorumOrRebootError, showAfterQuorumLoss } from '../../rollouts/quorum.ts'
import { reasonsOf } from '../../rollouts/reasons.ts'
import { byText } from '../deploy/preflight.ts'
import { noHostsNote, requireApp } from '../group.ts'
import { type NameFlags, readNamed } from '../stack/find.ts'
import {
  domainLine,
  ledgerStateOf,
  leftRunning,
  missingReplicas,
  overcommittedHosts,
  portConflicts,
  USE_PLACEMENT,
} from './misplaced.ts'
import { statusColumns } from './table.ts'

/** The maximum number of host problems listed per app. Warnings have the same limit. `status APP` lists them all. */
const MAX_LISTED = 10

export async function status(context: Context, app: string | undefined, flags: NameFlags): Promise<void> {
  const { group } = flags
  const [{ isStack: _, ...answer }, lost] = await Promise.all([
    readNamed(context, app, flags),
    lostQuorums(context, group),
  ])
  if (app !== undefined && answer.apps.length === 0) {
    const unreadable = lost.find(each => answer.unknown.includes(each.group))
    if (unreadable !== undefined) throw await quorumOrRebootError(context, unreadable)
    await requireApp(context, app, group)
  }
  const misplaced = context.json
    ? []
    : await Promise.all(answer.apps.map(each => placementProblem(context, each, lost)))
  const noHosts = context.json || answer.apps.length > 0 ? undefined : await noHostsNote(context, group)
  await showAfterQuorumLoss(context, lost, answer, () => {
    const { apps, unknown } = answer
    const offline = new Set(lost.filter(each => each.offline).map(each => each.group))
    const unreadable = unknown
      .filter(name => !offline.has(name))
      .map(name => `group ${name}: its ledger cannot be read; see "fleetctl doctor"`)
    if (apps.length === 0 && offline.size > 0)
      return ['this device has no record of any apps', ...unreadable].join('\n')
    if (apps.length === 0)
      return unreadable.join('\n') || noHosts || 'nothing is deployed; start with "fleetctl deploy --init"'
    const details = [
      ...apps.flatMap(each => detailsOf(each, app === undefined ? MAX_LISTED : Number.POSITIVE_INFINITY)),
      ...[
        ...misplaced,
        ...apps.flatMap(each => [each.data?.problem, portConflicts(each), overcommittedHosts(each)]),
      ].filter(text => text !== undefined),
      ...unreadable,
    ]
    return [
      tableFor(context, statusColumns(apps), apps),
      ...(details.length === 0 ? [] : ['', ...details.map(plain)]),
    ].join('\n')
  })
}

async function placementProblem(
  context: Context,
  app: AppView,
  lost: readonly GroupVoters[],
): Promise<string | undefined> {
  if (app.placement !== undefined || app.target === null) return missingReplicas(app, ledgerStateOf(lost, app))
  const params = { digest: app.target.digest }
  // The rest of the status is worth showing even if no reachable member has the manifest.
  const manifest = await context.client.call('GET /v1/manifests/:digest', { params }).catch(() => undefined)
  const text = manifest?.release && (await leftRunning(context, app, manifest.release))
  return text && `${text}; to stop the app on those hosts, ${USE_PLACEMENT}`
}

function detailsOf({ app, group, rollout, hosts, domains = [], problems = [] }: AppView, most: number): string[] {
  const withProblems = hosts
    .filter(({ problem }) => problem !== null)
    .sort((a, b) => Number(a.behind === 0) - Number(b.behind === 0))
  const others = hosts.filter(({ standing }) => standing?.state === 'unselected').length
  const warnings = hosts.flatMap(({ name, warnings = [] }) => warnings.map(text => ({ name, text })))
  const line = ({ name, problem }: AppHost): string => `${app} on ${name}: ${problem}`
  const limited = (lines: string[], noun: string): string[] =>
    lines.length <= most
      ? lines
      : [
          ...lines.slice(0, most),
          `${app}: ${plural(lines.length - most, `more ${noun}`)}; see "fleetctl status ${app}"`,
        ]
  return [
    ...domains.map(domain => `${app} in ${group}: ${domainLine(domain)}`),
    ...(rollout === null || reasonsOf(rollout) === ''
      ? []
      : [`${app} in ${group}: ${rollout.image.version} ${rollout.phase}: ${reasonsOf(rollout)}`]),
    ...problems.map(
      ({ text, remedy, command }) => `${app} in ${group}: ${text}. ${remedy}${command ? ` Run: ${command}` : ''}`,
    ),
    ...(others === 0 ? [] : [`${app} in ${group}: the deployment excludes ${plural(others, 'other host')}`]),
    ...limited(
      byText(warnings).map(text => `${app} on ${text}`),
      'warning',
    ),
    ...limited(
      hosts.flatMap(({ name, snapshots }) =>
        snapshots?.problem ? `${app} on ${name}: ${describeSnapshots(snapshots, Date.now())}` : [],
      ),
      'snapshot problem',
    ),
    ...limited(withProblems.map(line), 'host problem'),
  ]
}

// What is wrong in the fleet. The daemon's alerts come first. They open only after a while, and an older daemon has none,
// so whatever the apps and members show is added unless an alert already says it.
import type { Alert, AlertKind } from '../../../../protocol/alerts.ts'
import { describeSnapshots } from '../../../../protocol/api/snapshot-status.ts'
import type { AppHost, AppView, MemberView, PromisesView } from '../../../../protocol/index.ts'
import { obstaclesOf } from '../../../../protocol/rollouts/diagnosis.ts'
import { instancesOf, isRollingOut } from './apps.ts'
import { compare, conditionOf, type Fleet } from './fleet.ts'
import { numberOf, plural } from './format.ts'

export interface Trouble extends Pick<Alert, 'severity' | 'group' | 'app' | 'summary' | 'output'> {
  /** The kind of alert that says the same, if there is one. */
  readonly kind: Alert['kind'] | undefined
  readonly cause?: string | undefined
  readonly remedy?: string | undefined
  readonly command?: string | undefined
  readonly since?: number
  /** The member whose view says more. */
  readonly node?: string
}

export interface AppList {
  readonly apps: readonly AppView[]
  /** The groups whose ledger could not be read. */
  readonly unknown: readonly string[]
}

const NAMED_HOSTS = 3

/** Lists the troubles, worst first. */
export function troublesOf(
  fleet: Fleet,
  { apps, unknown }: AppList,
  alerts: readonly Alert[],
  promises: PromisesView['promises'] = [],
): Trouble[] {
  const keyOf = ({ kind, group, app }: Trouble): string => `${kind} ${group} ${app}`
  const alerted = new Set(alerts.map(keyOf))
  const seen = [
    ...unknown.map(unreadGroup),
    ...apps.flatMap(app => appTroubles(fleet, app)),
    ...hostTroubles(fleet),
    ...promiseTroubles(fleet, promises),
  ].filter(trouble => !alerted.has(keyOf(trouble)))
  // The alert about a certificate names no app, so the app's own account of it is the better one.
  const isRepeat = ({ kind, group }: Alert): boolean =>
    kind === 'certificate' && seen.some(trouble => trouble.kind === kind && trouble.group === group)
  const rank = ({ severity, kind }: Trouble): number =>
    severity === 'warning' ? 3 : kind === 'quorum-lost' ? 0 : kind === 'app-failing' ? 1 : 2
  return [...alerts.filter(alert => !isRepeat(alert)), ...seen].sort(
    (a, b) => rank(a) - rank(b) || compare(a.group, b.group),
  )
}

const unreadGroup = (group: string): Trouble => ({
  kind: 'quorum-lost',
  severity: 'problem',
  group,
  summary: `The apps of group ${group} are unknown`,
  cause: 'its ledger cannot be read',
  command: 'fleetctl doctor',
})

function appTroubles(fleet: Fleet, view: AppView): Trouble[] {
  const { app, group, rollout, data, hosts, domains = [], problems = [] } = view
  const trouble = (kind: AlertKind | undefined, what: string, more: Partial<Trouble> = {}): Trouble => ({
    kind,
    severity: 'problem',
    group,
    app,
    summary: `${app} in ${group}${what}`,
    ...more,
  })
  const { failing, serving, wanted, healths } = instancesOf(fleet, view)
  const found: Trouble[] = []
  if (failing.length > 0) {
    const [{ name, problem }] = failing as [AppHost]
    const summary = ` fails on ${numberOf(failing.length)} of ${plural(wanted, 'host')}`
    found.push(trouble('app-failing', summary, { cause: `${name}: ${problem ?? 'it fails its checks'}` }))
  } else if (view.stopped === undefined && !isRollingOut(view)) {
    const cause = data?.problem ?? hosts.find(({ problem }) => problem !== null)?.problem ?? undefined
    const more = { cause, command: `fleetctl status ${app} --group ${group}` }
    if (serving === 0 && healths.every(health => health === 'down' || health === 'empty'))
      found.push(trouble('app-failing', ' runs nowhere', more))
    else if (healths.length < wanted)
      found.push(trouble('app-failing', ` lacks ${plural(wanted - healths.length, 'replica')}`, more))
    else if (data?.problem !== undefined) found.push(trouble(undefined, ' is held by its data', { cause }))
  }
  const [held, ...others] = hostsNeedingOperator(view).filter(host => !failing.includes(host))
  if (held !== undefined) {
    const where = `${held.name}${others.length === 0 ? '' : ` and ${numberOf(others.length)} more`}`
    const severity = isStuck(held) ? 'problem' : 'warning'
    found.push(trouble(undefined, ` needs attention on ${where}`, { severity, cause: `${held.name}: ${held.problem}` }))
  }
  if (rollout !== null && (rollout.phase === 'paused' || obstaclesOf(rollout) !== '')) {
    const state = rollout.phase === 'aborted' ? 'was aborted' : rollout.phase === 'paused' ? 'is paused' : 'is blocked'
    const more = { severity: 'warning', cause: rollout.reason, remedy: obstaclesOf(rollout) } as const
    found.push(trouble('rollout-failed', `: its rollout ${state}`, more))
  }
  const behind = hosts.find(({ snapshots }) => snapshots?.problem !== undefined)
  if (behind !== undefined) {
    const cause = `${behind.name}: ${describeSnapshots(behind.snapshots!, Date.now())}`
    found.push(trouble('snapshot', ': its snapshots are behind', { cause }))
  }
  for (const { url, state, problem } of domains)
    if (state === 'failing') found.push(trouble('certificate', `: ${url} has a problem`, { cause: problem ?? '' }))
  for (const { code, severity, text, remedy, command } of problems)
    found.push(trouble(code.startsWith('job') ? 'job-failing' : undefined, `: ${text}`, { severity, remedy, command }))
  return found
}

const isStuck = ({ standing }: AppHost): boolean => standing?.state === 'stuck'

/** The hosts that are up, and have a problem that will not pass by itself. The stuck ones come first. */
function hostsNeedingOperator(view: AppView): AppHost[] {
  const isLasting = ({ standing, health }: AppHost): boolean =>
    standing === undefined
      ? health === 'passing' && !isRollingOut(view)
      : standing.state === 'held' || standing.state === 'stuck'
  return view.hosts
    .filter(host => host.reachable && host.problem !== null && isLasting(host))
    .sort((a, b) => Number(isStuck(b)) - Number(isStuck(a)))
}

/** One trouble for each group's dead hosts, and one for the hosts that fail a check of no app. */
function hostTroubles(fleet: Fleet): Trouble[] {
  const byGroup = (members: MemberView[], kind: AlertKind | undefined, one: string, many: string): Trouble[] =>
    [...Map.groupBy(members, ({ group }) => group)].map(([group, hosts]) => {
      const names = hosts.slice(0, NAMED_HOSTS).map(({ name }) => name)
      const rest = hosts.length > NAMED_HOSTS ? ` and ${numberOf(hosts.length - NAMED_HOSTS)} more` : ''
      const summary = `${names.join(', ')}${rest} in ${group} ${hosts.length === 1 ? one : many}`
      return { kind, severity: 'problem', group, summary, cause: kind === undefined ? hosts[0]!.reason : undefined }
    })
  const members = [...fleet.members.values()]
  const down = members.filter(member => conditionOf(member) === 'failed')
  const failing = members.filter(
    member => conditionOf(member) === 'failing' && member.layers.every(({ health }) => health === 'passing'),
  )
  return [
    ...byGroup(down, 'host-down', 'is down', 'are down'),
    ...byGroup(failing, undefined, 'fails a check', 'fail a check'),
  ]
}

/** One trouble for each promise that is broken, which names its first host. */
function promiseTroubles(fleet: Fleet, promises: PromisesView['promises']): Trouble[] {
  const broken = promises.filter(({ state }) => state === 'broken')
  return [...Map.groupBy(broken, ({ promise }) => promise)].map(([promise, [first, ...others]]) => ({
    kind: undefined,
    severity: 'problem',
    group: fleet.members.get(first!.node)?.group ?? '',
    node: first!.node,
    summary: `promise ${promise} is broken on ${first!.nodeName}${others.length === 0 ? '' : ` and ${numberOf(others.length)} more`}`,
    cause: first!.reason,
  }))
}

export const isAbout = (trouble: Trouble, { app, group }: Pick<AppView, 'app' | 'group'>): boolean =>
  trouble.app === app && trouble.group === group

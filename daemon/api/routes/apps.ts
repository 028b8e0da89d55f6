import pLimit from 'p-limit'
import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  type APP_ROUTES,
  type AppView,
  type CheckedHost,
  capabilitiesOf,
  FleetError,
  grantsOf,
  type HostOnNetwork,
  type HostSharedUser,
  type HostVerdict,
  isReachable,
  LIMITS,
  type Preflight,
  type Release,
  settings,
  toFleetError,
} from '../../../protocol/index.ts'
import { filterInTurns } from '../../../protocol/patterns/index.ts'
import { type AppState, appState, capabilitiesOfLedger, isWrittenOff, newestRollout } from '../../../rollout/index.ts'
import { yieldIfBusy } from '../../base/round-budget.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { OWN_USER } from '../../host/drivers/index.ts'
import { assertPerApp, ledgersAhead } from '../../ledger/index.ts'
import {
  type AppFilter,
  AS_ASKED,
  appStatuses,
  assertNameIsFree,
  canBeAsked,
  type Inquiry,
  outdatedSecretsIn,
  rolloutHosts,
  selectorOf,
  sharedUsersOn,
} from '../../rollout/apps/index.ts'
import { requirementsOf } from '../../rollout/index.ts'
import { domainViews } from '../../rollout/ingress/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { Handlers } from '../http/index.ts'
import { checkServicesAndStack } from './deployer-checks.ts'
import { memberFinder } from './member-finder.ts'

const CONCURRENCY = 32
/** The most warnings that a host's verdict can hold. */
const MAX_NOTES = 8
/** When checking Unix users or the private network, query at most this many hosts with the same group and images. */
const MAX_ALIKE = 16
/** The time limit for reading a ledger from a quorum. After that, the cached value is used. */
const LEDGER_TIMEOUT_MS = 3_000

const CATCHES_UP = '; it catches up with the rollout when it returns'

type Verdict = Omit<CheckedHost, 'node' | 'name'>

export function appHandlers({ node, cluster, host, rollouts }: ServerDeps): Handlers<keyof typeof APP_ROUTES> {
  const { groups, plans, appPeers } = rollouts
  const { members, list } = memberFinder(cluster)
  const present = (): MemberSnapshot[] => list().filter(({ status }) => status !== 'left')
  const planOf = ({ plan }: AppState) => (plan === null ? undefined : plans.get(plan))

  async function askHost(member: MemberSnapshot, inquiry: Inquiry, signal: AbortSignal): Promise<HostVerdict> {
    const { question } = inquiry
    const verdict = await appPeers.preflight(member.id, question, signal)
    if (verdict.problem !== null) return verdict
    // An older fleetd makes no forecast, and runs a release as it asks.
    const { hasOwnUser, problem, notes } = await appPeers.forecast(member.id, inquiry, signal).catch(() => AS_ASKED)
    if (problem !== null) return { ...verdict, problem }
    const shared = await sharedUsersOn(member, hasOwnUser ? withOwnUser(question) : question, appPeers, signal)
    const warnings = shared.map(({ message, remedy }) => `${message}; ${remedy}`.slice(0, LIMITS.reason))
    return { ...verdict, notes: [...verdict.notes, ...notes, ...warnings] }
  }

  async function verdictOf(
    member: MemberSnapshot,
    inquiry: Inquiry,
    { perApp, hasReplicas }: { perApp: boolean; hasReplicas: boolean },
    signal: AbortSignal,
  ): Promise<Verdict> {
    const { question } = inquiry
    const hasLayer = member.layers.some(({ layer }) => layer === question.layer)
    // Whether the host can be skipped now and update itself later. That is not possible for a restart, which applies
    // only to the plan's roster. Nor is it possible for an app with replicas, because a new replica must be healthy
    // before the old one stops.
    const catchesUp = capabilitiesOf(member).catchesUp && !question.restart && !hasReplicas
    if (!isReachable(member))
      return {
        problem: null,
        hasLayer,
        leftOut: 'down',
        notes: [`the host is ${member.status}, so it was not checked${catchesUp ? CATCHES_UP : ''}`],
      }
    if (perApp && !capabilitiesOf(member).readsPerAppLedger)
      return {
        problem: null,
        hasLayer,
        leftOut: 'too-old',
        notes: ["the host's fleetd is too old for the group's ledger, so the host is left out of the rollout"],
      }
    if (canBeAsked(member))
      return askHost(member, inquiry, signal).catch(error => ({
        ...withoutAnswer(toFleetError(error), catchesUp && member.class === 'intermittent'),
        hasLayer,
      }))
    if (question.release === undefined && !question.restart) return { problem: null, hasLayer, notes: [] }
    return {
      problem: `the host's fleetd ${member.version} is too old for ${question.restart ? 'restarts' : 'releases'}; upgrade it`,
      hasLayer,
      notes: [],
    }
  }

  /**
   * Lists the apps of a group, or returns undefined if the group is unknown. Without a quorum, uses the cached group
   * ledger. If this host has since run a rollout by itself, its local ledger is used for that app.
   */
  async function appsIn(
    group: string,
    listed: readonly MemberSnapshot[],
    filter: AppFilter,
    signal: AbortSignal,
  ): Promise<AppView[] | undefined> {
    const read = await groups.read(group, timeLimit(LEDGER_TIMEOUT_MS, signal)).catch(() => null)
    await yieldIfBusy()
    const value = read ?? groups.known(group)
    const { self } = cluster.network
    const common = { now: node.now, requirements: rollouts.requirements, blockersOf: rollouts.rollouts.blockersOf }
    const ahead = read === null ? ledgersAhead(rollouts.localLedgers(), group, value) : []
    const local = ahead.filter(([app]) => app === (filter.app ?? app))
    const own = await Promise.all(
      local.map(async ([app, { value, plans: plan }]) => {
        const reason = (await appPeers.report(self, app, signal))?.explanation ?? ''
        const members = listed.filter(({ id }) => id === self)
        const state = { ...common, value, members, plan, statusOf: () => ({ reason }) }
        return appStatuses(state, { ...filter, app }, appPeers, signal)
      }),
    )
    if (value === undefined) return local.length === 0 ? undefined : own.flat()
    const members = listed.filter(each => each.group === group && (isReachable(each) || !isWrittenOff(value, each.id)))
    const statusOf = (app: string) => rollouts.rollouts.statusIn(value, app)
    const domainsOf = domainViews({ value, members, manifest: appPeers.manifest, ingress: rollouts.ingress }, signal)
    const outdatedSecrets = (release: Release) => outdatedSecretsIn(host.secrets).of(release, group, value.generation)
    const state = { ...common, value, members, statusOf, domainsOf, outdatedSecrets, plan: plans.get }
    const shared = await appStatuses(state, filter, appPeers, signal)
    return [...shared.filter(({ app }) => !local.some(([name]) => name === app)), ...own.flat()]
  }

  return {
    async 'GET /v1/apps'({ query }, signal) {
      const listed = present()
      const names = [...new Set(listed.map(({ group }) => group))].filter(name => name === (query.group ?? name)).sort()
      const filter = { app: query.app, stack: query.stack, undeployed: query.undeployed === 'true' }
      const found = await Promise.all(names.map(name => appsIn(name, listed, filter, signal)))
      return { apps: found.flatMap(apps => apps ?? []), unknown: names.filter((_, at) => found[at] === undefined) }
    },

    async 'GET /v1/shared-users'(_request, signal) {
      const hosts = fewOfEachKind(present().filter(member => canBeAsked(member) && member.layers.length > 1))
      const limit = pLimit(CONCURRENCY)
      const ask = async (member: MemberSnapshot): Promise<HostSharedUser[]> => {
        const { id: node, name, group } = member
        return (await sharedUsersOn(member, null, appPeers, signal)).map(shared => ({ node, name, group, ...shared }))
      }
      return { shared: (await Promise.all(hosts.map(member => limit(ask, member)))).flat() }
    },

    async 'GET /v1/private-network'(_request, signal) {
      // A host that cannot join its group's network announces nothing, so it is asked too.
      const inUse = new Set(present().flatMap(({ group, network }) => (network === undefined ? [] : group)))
      const isOnNetwork = (member: MemberSnapshot): boolean =>
        inUse.has(member.group) && isReachable(member) && capabilitiesOf(member).joinsPrivateNetwork
      const ask = async ({ id: node, name, group }: MemberSnapshot): Promise<HostOnNetwork> => {
        return { node, name, group, warnings: await appPeers.networkWarnings(node, signal).catch(() => null) }
      }
      const [hosts, limit] = [fewOfEachKind(present().filter(isOnNetwork)), pLimit(CONCURRENCY)]
      return { hosts: await Promise.all(hosts.map(member => limit(ask, member))) }
    },

    async 'GET /v1/manifests/:digest'({ params: { digest } }, signal) {
      const manifest = await appPeers.manifest(digest, signal)
      if (manifest === undefined)
        throw new FleetError('not-found', `no reachable member has image ${digest.slice(0, 12)}`)
      return manifest
    },

    async 'POST /v1/rollouts/:group/preflight'({ params, query, body }, update, signal) {
      const { release, layer } = body
      const isUndeploy = release?.undeploy !== undefined
      const selects = release === undefined || isUndeploy ? undefined : await selectorOf(release)
      // An undeploy involves every host that may run releases, even one that does not report the layer. A host stops
      // reporting an undeployed layer, but may still have the app's data.
      const isInvolved = (member: MemberSnapshot): boolean =>
        selects?.(member.tags) ??
        (member.layers.some(each => each.layer === layer) || (isUndeploy && mayRunReleases(member)))
      const value =
        (await groups.read(params.group, timeLimit(LEDGER_TIMEOUT_MS, signal)).catch(() => null)) ??
        groups.known(params.group)
      const hasJobs = settings.hasPreDeploy(release?.run ?? {}) || release?.run.jobs !== undefined
      if (value !== undefined && hasJobs) assertPerApp('a release with jobs or preDeploy', value, list())
      const needs = release && selects && { selects, ...requirementsOf(body.kind, release) }
      const scope = { ...query, layer, release: needs, ...(isUndeploy && { placement: null }) }
      const placed = value && (await rollouts.rollouts.place(value, scope, signal))
      const isEligible = ({ id, group }: MemberSnapshot): boolean =>
        value === undefined ? group === params.group : placed!.hosts.has(id) && !isWrittenOff(value, id)
      const involved = await filterInTurns(present(), member => isEligible(member) && isInvolved(member), signal)
      const limit = pLimit(CONCURRENCY)
      const placement = query.placement === undefined ? value && appState(value, layer).placement : query.placement
      const app = { perApp: capabilitiesOfLedger(value).perAppRollouts, hasReplicas: placement?.replicas != null }
      const deployer = query.deployer ?? null
      const grants = deployer === null ? undefined : grantsOf(cluster.trust.demand().policy, [deployer])
      const lookup = { members: list, ledger: groups.known, manifest: appPeers.manifest }
      if (release !== undefined && !body.restart) assertNameIsFree(cluster.trust.demand().policy, layer, { release })
      const warnings =
        release === undefined || body.restart
          ? []
          : await checkServicesAndStack(release, params.group, grants, lookup, signal)
      let asked = 0
      const ask = async (member: MemberSnapshot): Promise<CheckedHost> => {
        const verdict = await verdictOf(member, { question: body, deployer }, app, signal)
        void update({ asked: ++asked, total: involved.length })
        const from = placed?.change.moves?.find(({ to }) => to === member.id)?.from
        return {
          node: member.id,
          name: member.name,
          ...verdict,
          notes: [...warnings, ...verdict.notes].slice(0, MAX_NOTES),
          problem: verdict.problem ?? (query.allowDataLoss === undefined ? verdict.dataLoss : undefined) ?? null,
          ...(member.class === 'intermittent' && { intermittent: true }),
          ...(from !== undefined && { dataFrom: members().find(from)?.name ?? from }),
        }
      }
      return { hosts: await Promise.all(involved.map(member => limit(ask, member))) }
    },

    async 'GET /v1/rollouts/:group/hosts'({ params, query }, signal) {
      const whole = groups.known(params.group)
      const app = whole && (query.app === undefined ? newestRollout(whole) : appState(whole, query.app))
      const plan = app && planOf(app)
      if (app === undefined || plan === undefined) return { generation: app?.generation ?? 0, hosts: [] }
      const lookup = { find: members().find, peers: appPeers, now: node.now }
      return { generation: app.generation, hosts: await rolloutHosts(app, plan, lookup, signal) }
    },
  }
}

/**
 * Builds the verdict for a host whose preflight request failed. An unreachable host may have just died while still
 * listed as alive, so it does not block the deploy. With `mayLeaveOut`, the host is also excluded from the rollout.
 * That flag is for intermittent hosts, which stay listed as alive for minutes after going offline.
 */
function withoutAnswer({ code, message }: FleetError, mayLeaveOut: boolean): Omit<Verdict, 'hasLayer'> {
  if (code !== 'unavailable' && code !== 'timeout')
    return { problem: `the host could not be checked: ${message}`, notes: [] }
  const notes = [
    `the host did not answer, so it was not checked${mayLeaveOut ? CATCHES_UP : '; if it is down, it catches up with the rollout when it returns'}`,
  ]
  return { problem: null, notes, ...(mayLeaveOut ? { leftOut: 'out-of-range' } : {}) }
}

const withOwnUser = ({ release, ...question }: Preflight): Preflight => ({
  ...question,
  ...(release && { release: { ...release, run: { ...release.run, user: OWN_USER } } }),
})

/** Whether a member may accept releases. fleetd 0.2 does not announce that feature, so it is assumed to have it. */
const mayRunReleases = (member: MemberSnapshot): boolean =>
  canBeAsked(member) && (capabilitiesOf(member).acceptsReleases || !capabilitiesOf(member).announcesReleaseSetting)

/**
 * Samples up to `MAX_ALIKE` members for each combination of group and images. A sample is enough, because hosts with
 * the same group and images nearly always run their apps as the same Unix users, and test their paths to all others.
 */
function fewOfEachKind(members: readonly MemberSnapshot[]): MemberSnapshot[] {
  const counts = new Map<string, number>()
  return members.filter(({ group, layers }) => {
    const kind = `${group} ${layers.map(({ digest }) => digest).sort()}`
    counts.set(kind, (counts.get(kind) ?? 0) + 1)
    return counts.get(kind)! <= MAX_ALIKE
  })
}

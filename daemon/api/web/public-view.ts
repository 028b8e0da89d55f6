// The routes of the web listener, and how each is redacted for a user who cannot open the API socket.
//
// A `reason` field can quote a check's command or URL, or a hook's output. Its wording depends on the fleetd version of
// the host that wrote it, so it is always withheld entirely and never parsed.
import type { PageRoute } from '../../../protocol/api/page.ts'
import {
  type AppView,
  type DriftReportView,
  FleetError,
  type MemberView,
  type Result,
  type RolloutHost,
  type RolloutStatusView,
  type RouteName,
  type TaintView,
  type Update,
} from '../../../protocol/index.ts'
import type { ResponseFilter } from '../http/index.ts'

const WITHHELD = { reason: '(reason withheld)', output: '(output withheld)', path: '(name withheld)' }

/**
 * How a route is served to a restricted user: either `private`, which denies access, or a function that redacts each
 * response. If the function returns undefined, access is denied too.
 */
type View<N extends RouteName> = 'private' | ((value: Sent<N>) => Sent<N> | undefined)
type Sent<N extends RouteName> = Exclude<Result<N> | Update<N>, undefined>

const unchanged = <T>(value: T): T => value

/** Replaces a reason with a placeholder. An empty reason is kept, since it only says that nothing is wrong. */
const withhold = <T extends string | null>(text: T): T | string =>
  text === null || text === '' ? text : WITHHELD.reason

const withoutReason = <T extends { readonly reason: string }>(value: T): T => ({
  ...value,
  reason: withhold(value.reason),
})

/** Redacts a rollout's reason if any host failed, because the reason may then quote that host's output. */
const generation = <T extends { readonly reason: string; readonly failed: number }>(status: T): T =>
  status.failed === 0 ? status : withoutReason(status)

function rollout(status: RolloutStatusView): RolloutStatusView {
  const { cause, failed } = status
  if (failed === 0 && cause?.code !== 'host-failed') return status
  return { ...withoutReason(status), ...(cause && { cause: { ...cause, detail: withhold(cause.detail) } }) }
}

const members = <T extends { readonly members: readonly MemberView[] }>(value: T): T => ({
  ...value,
  members: value.members.map(withoutReason),
})

/** Redacts a taint's reason, which may name app files or quote a check. Manual, hotfix and age taints are public. */
const taint = (value: TaintView): TaintView =>
  value.why === 'manual' || value.why === 'hotfix' || value.why === 'age' ? value : withoutReason(value)

const app = ({ outdatedSecrets: _, ...value }: AppView): AppView => ({
  ...value,
  rollout: value.rollout && withoutReason(value.rollout),
  ...(value.domains && { domains: value.domains.map(domain => ({ ...domain, problem: withhold(domain.problem) })) }),
  // A problem can quote a check, or name a secret.
  ...(value.problems && {
    problems: value.problems.map(({ code, severity }) => ({
      code,
      severity,
      text: `${code} ${WITHHELD.reason}`,
      remedy: '',
    })),
  }),
  hosts: value.hosts.map(host => ({
    ...host,
    problem: withhold(host.problem),
    ...(host.warnings && { warnings: host.warnings.map(withhold) }),
    ...(host.standing === undefined ? {} : { standing: withoutReason(host.standing) }),
  })),
})

const rolloutHost = (host: RolloutHost): RolloutHost => ({
  ...host,
  steps: host.steps.map(withoutReason),
  problem: withhold(host.problem),
  failure: host.failure && { reason: WITHHELD.reason, output: WITHHELD.output },
  ...(host.firstExit && { firstExit: { reason: WITHHELD.reason, output: WITHHELD.output } }),
})

const drift = ({ layers, drain, drainFailure, ...report }: DriftReportView): DriftReportView => ({
  ...report,
  layers: layers.map(({ marks, compared, ...layer }) => ({
    ...layer,
    marks: marks.map(taint),
    compared: compared && {
      ...compared,
      differences: compared.differences.map(({ what }) => ({ path: WITHHELD.path, what })),
      error: withhold(compared.error),
    },
  })),
  drain: drain && { ...drain, failure: withhold(drain.failure), waitingFor: withhold(drain.waitingFor) },
  drainFailure: withhold(drainFailure),
})

/**
 * The rule for each route that the web listener forwards. The POST routes are open to every user, because they accept
 * only signed statements.
 */
export const WEB_ROUTES: { readonly [N in PageRoute]: View<N> } = {
  'GET /v1/info': unchanged,
  'GET /v1/members': members,
  'GET /v1/members/watch': members,
  'GET /v1/rtt': unchanged,
  // Refuse events and audit entries instead of redacting them: a script could mistake redacted data for the original.
  'GET /v1/events': 'private',
  'GET /v1/audit': 'private',
  'GET /v1/why/:node': 'private',
  'GET /v1/audit/verify': unchanged,
  'GET /v1/logs/:group/:app': 'private',
  'GET /v1/images': unchanged,
  'GET /v1/images/:ref': image => (image.manifest.release === undefined ? image : undefined),
  'GET /v1/images/:ref/peers': unchanged,
  'GET /v1/apps': ({ apps, unknown }) => ({ apps: apps.map(app), unknown }),
  'GET /v1/manifests/:digest': 'private',
  // A job's schedule is a run setting.
  'GET /v1/jobs/:group/:app': 'private',
  'GET /v1/data/:group': 'private',
  'GET /v1/usage': usage => ({ ...usage, hosts: usage.hosts.map(host => ({ ...host, disks: [] })) }),
  'GET /v1/alerts': ({ alerts }) => ({
    alerts: alerts.map(({ output: _, ...alert }) => ({ ...alert, cause: withhold(alert.cause) })),
  }),
  'GET /v1/rollouts': ({ rollouts, concurrent }) => ({
    rollouts: rollouts.map(rollout),
    ...(concurrent && { concurrent: concurrent.map(rollout) }),
  }),
  'GET /v1/rollouts/:group': rollout,
  'GET /v1/rollouts/:group/watch': rollout,
  'GET /v1/rollouts/:group/history': ({ group, generations }) => ({ group, generations: generations.map(generation) }),
  'GET /v1/rollouts/:group/hosts': ({ generation, hosts }) => ({ generation, hosts: hosts.map(rolloutHost) }),
  'GET /v1/rollouts/:group/explain/:node': ({ parts: _, ...explanation }) => withoutReason(explanation),
  'GET /v1/ledger/:group': withoutReason,
  'GET /v1/voters': ({ groups }) => ({
    groups: groups.map(group => ({
      ...group,
      voters: group.voters.map(voter => ({ ...voter, problem: withhold(voter.problem) })),
    })),
  }),
  'GET /v1/divergence': ({ layers, unknown }) => ({
    layers: layers.map(layer => ({ ...layer, stragglers: layer.stragglers.map(withoutReason) })),
    unknown,
  }),
  'GET /v1/hotfixes': ({ hotfixes, silent }) => ({
    hotfixes: hotfixes.map(hotfix => ({ ...hotfix, mark: taint(hotfix.mark) })),
    silent,
  }),
  'GET /v1/drift': drift,
  'GET /v1/evidence': ({ evidence }) => ({ evidence: evidence.map(withoutReason) }),
  'GET /v1/promises': ({ promises }) => ({ promises: promises.map(withoutReason) }),
  'POST /v1/rollouts': rollout,
  'POST /v1/orders': rollout,
  'POST /v1/policy': unchanged,
}

/** Returns the response filter for a restricted user. `restriction` is the error message for refused routes. */
export function publicView(restriction: string): ResponseFilter {
  const refuse = (): never => {
    throw new FleetError('unauthorized', restriction)
  }
  return name => {
    const view = WEB_ROUTES[name as PageRoute] as View<PageRoute> | undefined
    return typeof view === 'function' ? value => view(value as never) ?? refuse() : refuse()
  }
}

import {
  amountOf,
  budgetOf,
  type Coordination,
  FleetError,
  isProtected,
  isUndeployment,
  LIMITS,
  type MaintenanceWindow,
  type Millis,
  NO_GATES,
  type NodeId,
  type Plan,
  type Policy,
  planSchema,
  type RolloutDraft,
  type Strategy,
  sha256,
} from '../../../protocol/index.ts'
import { checked } from '../../input/checked.ts'
import { flagsFor } from '../find.ts'
import { upgradePathOf } from './barriers.ts'

/** The operator's settings for a plan. Missing ones get defaults. Times are in milliseconds. */
export interface PlanRequest {
  readonly strategy?: Strategy
  readonly coordination?: Coordination
  /** How long the plan is valid after it is signed. */
  readonly expires?: number
  readonly maxUnavailable?: number | string
  readonly canary?: number
  /** The total number of hosts upgraded by the end of each wave, as a count or a percentage. */
  readonly waves?: readonly (number | string)[]
  readonly soak?: number
  readonly analysis?: number
  readonly maxPerZone?: number
  readonly window?: readonly MaintenanceWindow[]
  /** Order the hosts by this tag's value, lowest first. */
  readonly orderBy?: string
  readonly progressDeadline?: number
  readonly minHealthy?: number
  readonly deadline?: number
  readonly maxFailed?: number
  readonly reason?: string
  readonly force?: boolean
}

const DEFAULTS = {
  minHealthy: 30_000,
  /** The default health deadline. It is raised to twice `minHealthy` if that is longer. */
  deadline: 5 * 60_000,
  maxFailed: { canary: 1, rolling: 3, waves: 1, surge: 1, 'at-once': 1 },
  soak: { canary: 0, rolling: 0, waves: 5 * 60_000, surge: 0, 'at-once': 0 },
  waves: ['1%', '10%', '50%', '100%'],
} as const
/** The default lifetime of a plan. A plan still unfinished after a week was probably forgotten, and must not resume. */
const DEFAULT_EXPIRY_MS = 7 * 24 * 60 * 60_000
/** The default lifetime of a plan for intermittent hosts, which may be offline for much longer than a week. */
export const DEVICE_EXPIRY_MS = 90 * 24 * 60 * 60_000

export interface PlanContext {
  readonly policy: Policy
  /** The group's member count, to which a percentage budget in the policy applies. */
  readonly groupSize: number
  /** How many hosts run the app. Set for a restart, whose roster may list only some of them. */
  readonly appSize?: number | undefined
  readonly now: Millis
  /** Returns a function that looks up the value of `tag` on a member. */
  readonly tagOf: (tag: string) => (node: NodeId) => string | undefined
  readonly classOf: (node: NodeId) => string | undefined
}

/**
 * Builds the plan for a request. Throws `conflict` while another generation is active, `refused` for a plan that
 * daemons would reject, and `bad-input` for invalid settings.
 */
export function composePlan(draft: RolloutDraft, request: PlanRequest, context: PlanContext): Plan {
  assertPossible(draft, request)
  if (request.coordination === 'local') assertLocalAllowed(draft, request, context)
  const size = draft.roster.length
  const strategy = strategyOf(request)
  if (strategy === 'surge') assertSurges(draft)
  const { orderBy } = request
  const roster = orderRoster(draft, orderBy === undefined ? undefined : context.tagOf(orderBy))
  const isForDevices = roster.every(({ node }) => context.classOf(node) === 'intermittent')
  const expires = request.expires ?? (isForDevices ? DEVICE_EXPIRY_MS : DEFAULT_EXPIRY_MS)
  return checked(planSchema, {
    group: draft.group,
    generation: draft.generation,
    layer: draft.layer,
    image: draft.image.digest,
    version: draft.image.version,
    previous: draft.previous,
    ...upgradePathOf(draft, request.force === true),
    reversible: draft.image.reversible,
    ...(draft.followsIrreversible === undefined ? {} : { followsIrreversible: draft.followsIrreversible }),
    roster: roster.map(({ node }) => node),
    ...(orderBy === undefined || orderBy.length > LIMITS.tagKey ? {} : { orderBy }),
    ...(draft.select === undefined ? {} : { select: draft.select }),
    ...(draft.placement === undefined ? {} : { placement: draft.placement }),
    ...(draft.assignment === undefined ? {} : { assignment: draft.assignment }),
    ...(draft.moves === undefined ? {} : { moves: [...draft.moves] }),
    strategy,
    coordination: request.coordination ?? NO_GATES.coordination,
    canary: strategy === 'canary' ? Math.min(request.canary ?? 1, size) : 0,
    waves: strategy === 'waves' ? wavesOf(request.waves ?? DEFAULTS.waves, size) : [],
    soak: request.soak ?? DEFAULTS.soak[strategy],
    analysis: request.analysis ?? NO_GATES.analysis,
    maxUnavailable: budgetFor(draft, request, strategy, context),
    zones: request.maxPerZone === undefined ? null : zonesOf(roster, request.maxPerZone),
    windows: request.window ?? NO_GATES.windows,
    ...healthTimes(request),
    // In a protected group, each host waits for an operator's consent, which can take days. So by default the rollout
    // may go without progress until the plan expires.
    progressDeadline:
      request.progressDeadline ?? (isProtected(context.policy, draft.group) ? expires : NO_GATES.progressDeadline),
    // Cap the default failure limit at half of the hosts, so that a small group still rolls back.
    maxFailed: request.maxFailed ?? Math.min(DEFAULTS.maxFailed[strategy], Math.ceil(size / 2)),
    notAfter: context.now + expires,
    force: request.force ?? false,
    reason: request.reason ?? '',
  })
}

/** Resolves `minHealthy` and `deadline`. Throws `bad-input` if no host could meet them. */
function healthTimes(request: PlanRequest): Pick<Plan, 'minHealthy' | 'deadline'> {
  const minHealthy = request.minHealthy ?? DEFAULTS.minHealthy
  const deadline = request.deadline ?? Math.max(DEFAULTS.deadline, 2 * minHealthy)
  if (minHealthy < deadline) return { minHealthy, deadline }
  throw new FleetError(
    'bad-input',
    `--min-healthy ${minHealthy / 1000}s leaves a host no time to start within --deadline ${deadline / 1000}s, so every host would fail; raise --deadline`,
  )
}

/**
 * Returns the requested strategy, or else the one that the other settings imply. Throws `bad-input` if the strategy
 * conflicts with those settings.
 */
function strategyOf(request: PlanRequest): Strategy {
  const { canary, waves } = request
  if (request.coordination === 'local') return 'at-once'
  const strategy = request.strategy ?? (waves !== undefined ? 'waves' : canary !== undefined ? 'canary' : 'rolling')
  if (strategy !== 'canary' && canary !== undefined)
    throw new FleetError('bad-input', '--canary needs --strategy canary')
  if (strategy !== 'waves' && waves !== undefined) throw new FleetError('bad-input', '--waves needs --strategy waves')
  if (strategy !== 'waves' && strategy !== 'canary' && request.soak !== undefined)
    throw new FleetError(
      'bad-input',
      '--soak needs --strategy waves or canary; to monitor health after the last host is updated, use --analysis',
    )
  if (strategy === 'at-once' && request.maxUnavailable !== undefined)
    throw new FleetError(
      'bad-input',
      '--strategy at-once takes all hosts down together and cannot be used with --max-unavailable',
    )
  return strategy
}

/**
 * Checks that the plan may use local coordination, which enforces no budget. Throws `bad-input` for flags that do not
 * apply to that mode, and `refused` unless all hosts are intermittent or the group has a single host.
 */
function assertLocalAllowed(
  { group, roster }: RolloutDraft,
  { strategy, canary, waves, soak, maxUnavailable, maxPerZone, orderBy }: PlanRequest,
  { groupSize, classOf }: PlanContext,
): void {
  const given = { strategy, canary, waves, soak, maxUnavailable, maxPerZone, orderBy }
  const flags = { maxUnavailable: 'max-unavailable', maxPerZone: 'max-per-zone', orderBy: 'order-by' }
  for (const [name, value] of Object.entries(given)) {
    if (value === undefined || value === 'at-once') continue
    throw new FleetError(
      'bad-input',
      `--${flags[name as keyof typeof flags] ?? name} cannot be used with --coordination local, where each host upgrades independently`,
    )
  }
  const steady = roster.filter(({ node }) => classOf(node) !== 'intermittent')
  if (groupSize === 1 || steady.length === 0) return
  throw new FleetError(
    'refused',
    `${steady
      .slice(0, 3)
      .map(({ name }) => name)
      .join(
        ', ',
      )}${steady.length > 3 ? ', ...' : ''} of group ${group} must stay within the group's disruption budget, which --coordination local does not enforce; use it only for intermittent hosts or a host that is alone in its group`,
  )
}

/** Throws `refused` if a host's driver cannot create a replacement before the host goes down. */
function assertSurges({ layer, roster }: RolloutDraft): void {
  const fixed = roster.filter(({ surges }) => !surges).map(({ name }) => name)
  if (fixed.length === 0) return
  const who = `${fixed.slice(0, 3).join(', ')}${fixed.length > 3 ? ` and ${fixed.length - 3} more` : ''}`
  throw new FleetError(
    'refused',
    `--strategy surge needs the instance driver to create new hosts, but layer ${layer} of ${who} uses a different driver; use --strategy rolling, which takes down at most --max-unavailable hosts`,
  )
}

/**
 * Returns the plan's max-unavailable count. Throws `refused` if all hosts would go down at once, unless the strategy is
 * at-once and the policy allows it.
 */
function budgetFor(draft: RolloutDraft, request: PlanRequest, strategy: Strategy, context: PlanContext): number {
  const size = draft.roster.length
  // This plan's max-unavailable count remains the app's limit after the rollout. A restart may list only a few of the
  // app's hosts, so do not cap the count at the number listed.
  const most = Math.max(size, (context.appSize ?? 0) - 1)
  const allowed = budgetOf(context.policy, draft.group, context.groupSize) ?? most
  if (strategy === 'at-once') {
    if (allowed >= size) return size
    throw new FleetError(
      'refused',
      `the policy allows ${allowed} of the hosts in group ${draft.group} to be down at once, but --strategy at-once takes down ${size}`,
    )
  }
  const wanted = amountOf(request.maxUnavailable ?? 1, size)
  if (strategy !== 'surge' && size > 1 && size >= context.groupSize && wanted >= size && allowed >= size) {
    throw new FleetError(
      'refused',
      `--max-unavailable ${request.maxUnavailable} would take all ${size} hosts of the group down at once; if you intend that, use --strategy at-once`,
    )
  }
  return Math.min(wanted, allowed, most)
}

/** The cumulative host count of each wave. Percentages round up. */
export const waveEnds = (wanted: readonly (number | string)[], size: number): number[] =>
  wanted.map(wave => (typeof wave === 'number' ? wave : Math.ceil((Number.parseInt(wave, 10) * size) / 100)))

/** Returns the cumulative host count of each wave, dropping empty waves and ending with a wave for all hosts. */
function wavesOf(wanted: readonly (number | string)[], size: number): number[] {
  const ends = waveEnds(wanted, size)
  const growing = ends.filter((end, at) => end > Math.max(0, ...ends.slice(0, at)) && end < size)
  return [...growing, size]
}

function zonesOf(roster: RolloutDraft['roster'], cap: number): Plan['zones'] {
  const names = [...new Set(roster.map(({ zone }) => zone))].sort()
  return { cap, names, of: roster.map(({ zone }) => names.indexOf(zone)) }
}

/**
 * Throws `refused` if the plan would downgrade hosts to a version older than an image that is marked as irreversible.
 */
export function assertReversible(draft: RolloutDraft): void {
  const { group, image, previous, lineage, roster, abortedIrreversible, goesBackPast } = draft
  const at = lineage.findIndex(past => past.image === image.digest)
  if ((at < 0 && goesBackPast === undefined) || isUndeployment(image.version)) return
  const refusal = (what: string): FleetError =>
    new FleetError(
      'refused',
      `cannot go back to ${image.version}: it is older than the irreversible image ${what}; use --force to go back anyway`,
    )
  const oneWay = lineage.slice(at + 1).findLast(({ reversible }) => reversible === false)
  if (oneWay !== undefined && image.digest !== previous)
    throw refusal(`${oneWay.version}, which group ${group} ${oneWay.image === previous ? 'runs' : 'ran'}`)
  const host = roster.find(
    ({ digest }) => digest !== null && digest !== image.digest && abortedIrreversible?.includes(digest),
  )
  if (host !== undefined) throw refusal(`${host.version ?? host.digest}, which ${host.name} runs`)
  if (goesBackPast !== undefined) throw refusal(`${goesBackPast}, which hosts of group ${group} may have run`)
}

function assertPossible(draft: RolloutDraft, request: PlanRequest): void {
  const { group, phase, waitsFor } = draft
  if (phase !== 'idle' && phase !== 'done' && phase !== 'rolled-back' && phase !== 'aborted') {
    const generation = waitsFor?.generation ?? draft.generation - 1
    const what = waitsFor === undefined ? '' : `a rollout of ${waitsFor.app} has not ended: `
    const flags = flagsFor({ group, app: waitsFor?.app })
    const whenPaused =
      (waitsFor?.cause ?? 'operator') === 'operator'
        ? `continue it with "fleetctl rollout resume ${flags}"`
        : `see why with "fleetctl rollout status ${flags}"`
    const finish = phase === 'paused' ? whenPaused : 'wait for it'
    throw new FleetError(
      'conflict',
      `cannot start a new rollout: ${what}generation ${generation} of group ${group} is ${phase}; ${finish}, or end it with: fleetctl rollout abort ${flags}`,
      { detail: { generation, phase } },
    )
  }
  if (draft.roster.length === 0) {
    const why = draft.excluded.slice(0, 3).map(({ name, reason }) => `${name}: ${reason}`)
    throw new FleetError(
      'refused',
      `the plan matches no host in group ${group}${why.length === 0 ? '' : ` (${why.join('; ')})`}; see: fleetctl members --group ${group}`,
    )
  }
  if (request.force !== true) assertReversible(draft)
  if (draft.lacking.length > 0 && draft.roster.every(({ node }) => draft.lacking.some(lack => lack.node === node))) {
    const { layer, requires } = draft.lacking[0]!
    throw new FleetError(
      'refused',
      `${draft.image.version} requires that layer ${layer} runs image ${requires.slice(0, 12)}, but no host of group ${group} runs that image; roll out the required image first`,
    )
  }
  if (draft.denied.includes(draft.image.digest) && request.force !== true) {
    throw new FleetError(
      'refused',
      `${draft.image.version} failed in group ${group} before; use --force to try it again`,
    )
  }
}

/**
 * Orders the roster. Failing hosts go first, because taking them down costs no capacity. Drained hosts go last, because
 * a drained canary proves nothing. The rest are sorted by the --order-by tag (numerically, untagged last), and then
 * with tainted hosts first. Zones alternate, so that canaries and waves span zones. Ties are broken by
 * sha256(image|generation|node), so that each plan starts with different hosts.
 */
function orderRoster(
  { image, generation, roster }: RolloutDraft,
  tagOf: ((node: NodeId) => string | undefined) | undefined,
): RolloutDraft['roster'] {
  const place = new Map(roster.map(({ node }) => [node, sha256(Buffer.from(`${image.digest}|${generation}|${node}`))]))
  const byPlace = [...roster].sort((a, b) => (place.get(a.node)! < place.get(b.node)! ? -1 : 1))
  const turns = new Map<string, number>()
  return byPlace
    .map((entry, at) => {
      const tag = tagOf?.(entry.node)
      const key = JSON.stringify([tag, entry.zone])
      const turn = turns.get(key) ?? 0
      turns.set(key, turn + 1)
      const rank = entry.drained ? 2 : entry.failing === true ? 0 : 1
      return { entry, tag, turn, at, rank, clean: Number(entry.taint.length === 0) }
    })
    .sort((a, b) => a.rank - b.rank || byTag(a.tag, b.tag) || a.clean - b.clean || a.turn - b.turn || a.at - b.at)
    .map(({ entry }) => entry)
}

function byTag(a: string | undefined, b: string | undefined): number {
  if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined)
  return a.localeCompare(b, 'en', { numeric: true })
}

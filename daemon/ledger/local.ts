import type { Digest, Plan, Statement } from '../../protocol/index.ts'
import {
  effectiveLedger,
  isLocalToken,
  type LedgerAction,
  type LedgerValue,
  type LocalLedger,
  nextReconcileStep,
  type PlanLookup,
  type ProposerOutcome,
  type ReconcileInput,
  type ReconcileStep,
  refusalOf,
  refuse,
  singleNodePlan,
} from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import { createListeners } from '../base/listeners.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { GroupLedgers } from './group-ledgers.ts'
import { createLocalLedgerStore } from './local-ledger.ts'
import type { PlanValidator } from './plan-validator.ts'
import type { Plans } from './plans.ts'

/** How long to wait for the voters before continuing without them. */
const VOTER_TIMEOUT_MS = 5_000
/** Backoff between attempts to reach the voters while the two ledgers differ. */
const RETRY_MS = { first: 5_000, last: 60_000 }

/** A ledger value, with the plans that it refers to. */
export interface EffectiveLedger {
  readonly value: LedgerValue
  readonly plans: PlanLookup
}

/**
 * The ledger that this host's layers follow: its group's or, for a plan with `coordination: local`, its local one.
 * It starts such plans and reconciles the two ledgers.
 */
export interface HostLedger {
  propose(action: LedgerAction, signal: AbortSignal): Promise<ProposerOutcome>
  /** Reads the ledger that granted the permit `token`, or the effective one for null. Null if there is no quorum. */
  read(token: number | null, signal: AbortSignal): Promise<LedgerValue | null>
  /** The listener is called when the local ledger has been loaded or has changed. */
  subscribe(listener: () => void): void
  /** Undefined while neither ledger is known. */
  effective(): EffectiveLedger | undefined
  /** The local ledger, if it is the effective one. */
  local(): EffectiveLedger | undefined
  /** Starts a plan in the local ledger, for when no voter can be reached. */
  begin(plan: Statement<Plan>): Promise<ProposerOutcome>
  /** Call when the plans, either ledger or a layer's permit may have changed. */
  reconcile(): void
  /** Loads the local ledger from disk. */
  start(): Promise<void>
  stop(): void
}

export function createHostLedger(
  context: NodeContext,
  init: {
    readonly groups: Pick<GroupLedgers, 'known' | 'propose' | 'read'>
    readonly plans: Plans
    readonly validator: Pick<PlanValidator, 'checkStart'>
    /** Whether a layer of this host holds a permit. That replacement is finished before a local plan starts. */
    readonly holdsPermit: () => boolean
  },
): HostLedger {
  const { latest, random, log } = context
  const { groups, plans } = init
  const node = context.network.self
  const ownGroup = (): string => context.labels().group
  const changes = createListeners()
  const own = createLocalLedgerStore({
    node,
    group: ownGroup,
    store: context.dataDir.local,
    fleet: () => context.trust.demand().fleet,
    onChange: changes.emit,
  })
  const stopping = new AbortController()
  const refused = new Set<Digest>()
  let timer: NodeJS.Timeout | undefined
  /** False until all stored plans are loaded. Before that, a superseded plan could be started. */
  let started = false
  let reconciling = false
  let again = false
  let attempts = 0

  const inputOf = (ledger: LocalLedger, group: LedgerValue | undefined, hasQuorum: boolean): ReconcileInput => ({
    node,
    own: ledger,
    group,
    hasQuorum,
    plans: plans.of(ownGroup()).filter(({ id }) => !refused.has(id)),
    now: latest(),
  })

  const effectiveLocal = (): EffectiveLedger | undefined => {
    const ledger = own.known()
    if (ledger === undefined) return undefined
    const group = groups.known(ownGroup())
    // After a restart the group's ledger is unknown, but a stored plan can show that the local one is outdated.
    if (group === undefined && isSuperseded(ledger.value.generation)) return undefined
    const newest = group === undefined || group.plan === null ? undefined : plans.get(group.plan)
    if (effectiveLedger(ledger.value, group, newest?.body) === 'group') return undefined
    const plan = ledger.plan === null ? undefined : singleNodePlan(ledger.plan, node)
    return { value: ledger.value, plans: id => (id === plan?.id ? plan : undefined) }
  }

  /** Whether a later, group-coordinated plan names this node. */
  const isSuperseded = (than: number): boolean =>
    plans
      .of(ownGroup())
      .some(({ body }) => body.generation > than && body.coordination !== 'local' && body.roster.includes(node))

  const begin = async (plan: Statement<Plan>): Promise<ProposerOutcome> => {
    const ledger = await own.load()
    const refusal =
      refusalOf(plan, inputOf(ledger, groups.known(ownGroup()), false)) ??
      (init.holdsPermit()
        ? refuse('turn', 'a layer of this host holds a permit; this plan starts after it is released')
        : undefined)
    const answer: ProposerOutcome =
      refusal === undefined
        ? await own.propose({ type: 'start', plan, now: latest() })
        : { type: 'refused', refusal, value: ledger.value }
    const { generation, group, version } = plan.body
    if (answer.type === 'committed')
      log.info({ group, generation, image: version }, `running plan ${generation} locally, without the group's voters`)
    return answer
  }

  /** Takes one step to reconcile the two ledgers. Returns whether it made progress. */
  const performStep = async (step: ReconcileStep): Promise<boolean> => {
    switch (step.type) {
      case 'begin': {
        const refusal = init.validator.checkStart(step.plan)
        const answer = refusal === undefined ? await begin(step.plan) : undefined
        if (answer?.type === 'committed') return true
        const reason = refusal?.reason ?? (answer?.type === 'refused' ? answer.refusal.reason : answer?.reason)
        // A plan that is only blocked for now is retried later.
        const waits = answer?.type === 'no-quorum' || (answer?.type === 'refused' && answer.refusal.refused === 'turn')
        if (waits) return false
        refused.add(step.plan.id)
        log.warn({ event: 'plan-refused', plan: step.plan.id, reason }, `refused to run the plan locally: ${reason}`)
        return answer?.type === 'refused'
      }
      case 'announce': {
        const { plan } = step
        const started = await groups.propose(ownGroup(), { type: 'start', plan, now: wallClock() }, stopping.signal)
        return started.type === 'committed'
      }
      case 'apply-order':
        return (await own.propose({ type: step.action, reason: step.reason, now: latest() })).type === 'committed'
      case 'report': {
        const action = { ...step.action, now: wallClock() }
        return (await groups.propose(ownGroup(), action, stopping.signal)).type === 'committed'
      }
      default:
        return step satisfies never
    }
  }

  const reconcileOnce = async (): Promise<void> => {
    const ledger = await own.load()
    const cached = groups.known(ownGroup())
    const wanted = nextReconcileStep(inputOf(ledger, cached, true)) ?? nextReconcileStep(inputOf(ledger, cached, false))
    // The voters have not learned of the local plan, or this node's copy of their value is stale.
    const ahead = ledger.plan !== null && (cached?.generation ?? 0) < ledger.value.generation
    const known = inputOf(ledger, cached, false)
    if (wanted === undefined && !ahead) {
      // Poll a blocked plan: no event comes if the rollout that blocks it stalls.
      if (known.plans.some(plan => refusalOf(plan, known)?.refused === 'turn')) retryLater()
      return
    }
    if (wanted?.type === 'begin' && init.holdsPermit()) return retryLater()
    const read = await groups.read(ownGroup(), timeLimit(VOTER_TIMEOUT_MS, stopping.signal)).catch(() => null)
    if (stopping.signal.aborted) return
    const step = nextReconcileStep(inputOf(await own.load(), read ?? groups.known(ownGroup()), read !== null))
    if (step !== undefined && (await performStep(step))) again = true
    else retryLater()
  }

  const retryLater = (): void => {
    const wait = Math.min(RETRY_MS.last, RETRY_MS.first * 2 ** Math.min(attempts, 10))
    attempts += 1
    clearTimeout(timer)
    if (!stopping.signal.aborted) timer = setTimeout(() => void run(), wait / 2 + random.int(wait)).unref()
  }

  /** Runs one pass at a time. A change during a pass causes another. */
  const run = async (): Promise<void> => {
    again = true
    if (reconciling || !started) return
    reconciling = true
    while (again && !stopping.signal.aborted) {
      again = false
      await reconcileOnce().catch(error => {
        if (stopping.signal.aborted) return
        log.warn({ err: error }, "failed to reconcile the local ledger with the group's ledger; retrying")
        retryLater()
      })
    }
    reconciling = false
  }

  const reconcile = (): void => {
    attempts = 0
    void run()
  }

  return {
    propose(action, signal) {
      const isLocal = action.type === 'release' ? isLocalToken(action.token) : effectiveLocal() !== undefined
      if (isLocal) return own.propose(action)
      // Layers stamp actions with the trusted clock. The group's ledger uses wall clocks, as other hosts do.
      return groups.propose(ownGroup(), 'now' in action ? { ...action, now: wallClock() } : action, signal)
    },
    async read(token, signal) {
      const isLocal = token === null ? effectiveLocal() !== undefined : isLocalToken(token)
      return isLocal ? (await own.load()).value : groups.read(ownGroup(), signal)
    },
    subscribe: changes.subscribe,
    effective() {
      const value = groups.known(ownGroup())
      return effectiveLocal() ?? (value && { value, plans: plans.get })
    },
    local: effectiveLocal,
    begin,
    reconcile,
    async start() {
      await own.load()
      started = true
      changes.emit()
      reconcile()
    },
    stop() {
      stopping.abort()
      clearTimeout(timer)
    },
  }
}

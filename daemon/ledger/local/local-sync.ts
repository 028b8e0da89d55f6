import { backoffMs, type Digest, type Plan, type Statement } from '../../../protocol/index.ts'
import {
  isPostponed,
  type LedgerValue,
  type LocalState,
  type LocalView,
  localLedgerOf,
  type ProposerOutcome,
  plansToDismiss,
  type ReconcileInput,
  type ReconcileStep,
  reconcileSteps,
  refusalOf,
  refuse,
} from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { LedgerContext, Selectors } from '../context.ts'
import type { GroupLedgers } from '../group-ledgers.ts'
import type { LocalLedgerStore } from './local-ledger.ts'

/** How long to wait for the voters before continuing without them. */
const VOTER_TIMEOUT_MS = 5_000
/**
 * The backoff between attempts to reach the voters while this host's own ledger (used for `coordination: local` plans)
 * differs from the group's.
 */
const RETRY_MS = { first: 5_000, last: 60_000 }

/**
 * Starts plans with `coordination: local`, which this host follows without the voters. Reconciles the host's own
 * ledgers for those plans with the group's ledger.
 */
export interface LocalSync {
  /** Starts a plan in the local ledger, for when no voter can be reached. */
  begin(plan: Statement<Plan>): Promise<ProposerOutcome>
  /**
   * Starts a reconciliation. Call this after any possible change to the plans, a local ledger, the group's ledger or a
   * layer's permit.
   */
  reconcile(): void
  /** Loads the local ledgers from disk. */
  start(): Promise<void>
  stop(): void
}

export interface LocalSyncInit {
  readonly selectors: Selectors
  readonly groups: Pick<GroupLedgers, 'known' | 'propose' | 'read'>
  /** Whether the layer holds a permit. If so, its current update must finish before its next local plan starts. */
  readonly holdsPermit: (layer: string) => boolean
}

/** Returns the properties of this host that decide whether a local plan targets it. */
export function hostOf(
  { network, labels }: LedgerContext,
  { labelsOf }: Selectors,
): Pick<LocalView, 'node' | 'isIntermittent' | 'matches'> {
  const { matches } = labelsOf({ name: '', tags: labels().tags })
  return { node: network.self, isIntermittent: labels().class === 'intermittent', matches }
}

export function createLocalSync(context: LedgerContext, own: LocalLedgerStore, init: LocalSyncInit): LocalSync {
  const { plans, validator, latest, random, log } = context
  const { groups, selectors } = init
  const ownGroup = (): string => context.labels().group
  const stopping = new AbortController()
  const refused = new Set<Digest>()
  let timer: NodeJS.Timeout | undefined
  /** False until all stored plans are loaded. Reconciling any earlier could start a superseded plan. */
  let started = false
  let reconciling = false
  let again = false
  let attempts = 0

  const inputOf = (state: LocalState, group: LedgerValue | undefined, hasQuorum: boolean): ReconcileInput => ({
    ...hostOf(context, selectors),
    state,
    group,
    hasQuorum,
    plans: plans.of(ownGroup()).filter(({ id }) => !refused.has(id)),
    now: latest(),
  })

  /** Compiles the selectors of the known plans if needed, then loads the local ledgers. */
  const load = async (): Promise<LocalState> => {
    if (context.labels().class === 'intermittent')
      await selectors.compileSelectors(plans.of(ownGroup()).map(({ body }) => body.select ?? []))
    return own.load()
  }

  const begin = async (plan: Statement<Plan>): Promise<ProposerOutcome> => {
    const { generation, group, layer, version } = plan.body
    const state = await load()
    const refusal =
      refusalOf(plan, inputOf(state, groups.known(ownGroup()), false)) ??
      (init.holdsPermit(layer)
        ? refuse('turn', `this host is still updating layer ${layer}; this rollout will start after that update ends`)
        : undefined)
    const answer: ProposerOutcome =
      refusal === undefined
        ? await own.propose(layer, { type: 'start', plan, now: latest() })
        : { type: 'refused', refusal, value: localLedgerOf(state, layer).value }
    if (answer.type === 'committed')
      log.info({ group, generation, image: version }, `running plan ${generation} locally, without the group's voters`)
    return answer
  }

  /** Takes one step to reconcile a local ledger with the group's ledger. Returns whether the step made progress. */
  const performStep = async (step: ReconcileStep): Promise<boolean> => {
    switch (step.type) {
      case 'begin': {
        const refusal = validator.checkStart(step.plan)
        const answer = refusal === undefined ? await begin(step.plan) : undefined
        if (answer?.type === 'committed') return true
        const reason = refusal?.reason ?? (answer?.type === 'refused' ? answer.refusal.reason : answer?.reason)
        // Retry the plan later if the obstacle is temporary: the ledger write failed, or the plan must wait for its
        // turn.
        const waits = answer?.type === 'no-quorum' || (answer?.type === 'refused' && answer.refusal.refused === 'turn')
        if (waits) return false
        refused.add(step.plan.id)
        log.warn(
          { event: 'plan-refused', plan: step.plan.id, reason },
          `this host refused a rollout plan that uses local coordination: ${reason}`,
        )
        return answer?.type === 'refused'
      }
      case 'announce': {
        const { plan } = step
        const started = await groups.propose(ownGroup(), { type: 'start', plan, now: wallClock() }, stopping.signal)
        return started.type === 'committed'
      }
      case 'apply-order': {
        const order = { type: step.action, reason: step.reason, now: latest() }
        return (await own.propose(step.layer, order)).type === 'committed'
      }
      case 'report': {
        const action = { ...step.action, now: wallClock() }
        return (await groups.propose(ownGroup(), action, stopping.signal)).type === 'committed'
      }
      default:
        return step satisfies never
    }
  }

  const reconcileOnce = async (): Promise<void> => {
    const state = await load()
    const cached = groups.known(ownGroup())
    const dismissed = plansToDismiss(inputOf(state, cached, false))
    if (dismissed !== undefined) await own.setDismissed(dismissed)
    const wanted = [true, false].flatMap(hasQuorum => reconcileSteps(inputOf(state, cached, hasQuorum)))
    // Whether this node has started a plan locally that is newer than its copy of the group's ledger. Either the voters
    // have not learned of the plan, or the copy is stale.
    const isAhead = state.ledgers.some(({ value }) => (cached?.generation ?? 0) < value.generation)
    // Keep polling if this node rolled back an update that it could not verify, because no event signals when to retry
    // it.
    if (wanted.length === 0 && !isAhead)
      return state.ledgers.some(({ value }) => isPostponed(value)) ? retryLater() : undefined
    const read = await groups.read(ownGroup(), timeLimit(VOTER_TIMEOUT_MS, stopping.signal)).catch(() => null)
    for (const step of reconcileSteps(inputOf(await load(), read ?? groups.known(ownGroup()), read !== null)))
      if (!stopping.signal.aborted && (await performStep(step))) again = true
    if (!again) retryLater()
  }

  const retryLater = (): void => {
    const wait = backoffMs(RETRY_MS, attempts)
    attempts += 1
    clearTimeout(timer)
    if (!stopping.signal.aborted) timer = setTimeout(() => void run(), wait / 2 + random.int(wait)).unref()
  }

  /** Runs one reconciliation pass at a time. A change during a pass triggers another pass. */
  const run = async (): Promise<void> => {
    again = true
    if (reconciling || !started) return
    reconciling = true
    while (again && !stopping.signal.aborted) {
      again = false
      await reconcileOnce().catch(error => {
        if (stopping.signal.aborted) return
        log.warn({ err: error }, "failed to sync this host's local rollout state with the group's ledger; retrying")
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
    begin,
    reconcile,
    async start() {
      await load()
      started = true
      reconcile()
    },
    stop() {
      stopping.abort()
      clearTimeout(timer)
    },
  }
}

import { type Digest, INSTALLED_SYSTEM, type Millis, millis, type NodeId, type Random } from '../../protocol/index.ts'
import { LedgerCache } from './ledger-cache.ts'
import { PermitHolder } from './permit.ts'
import { backoff, NO_CONDITIONS, type ReplacementState, type Stage } from './state.ts'
import { IN_PLACE } from './strategies/in-place.ts'
import { START_FIRST } from './strategies/start-first.ts'
import type { ReplacementStrategy } from './strategies/strategy.ts'
import { awaitsVoters, moveTo, needsNoPermit, rowOf, type StageInput } from './transitions.ts'
import type { Input, Intent, Reinstall, ReplacementEffect, ReplacementInput } from './types.ts'
import { reportRelapse, runsNewImage } from './verification.ts'

export interface ReplacementInit {
  readonly node: NodeId
  readonly layer: string
  /** The default is `IN_PLACE`. */
  readonly strategy?: ReplacementStrategy
  /** The strategy for an update that starts first. The default is `START_FIRST`. */
  readonly startFirst?: ReplacementStrategy
  /** See `LayerFacts`. */
  readonly promotedUnder?: number | undefined
  /** The image in the current slot at startup. */
  readonly current: Digest | null
  /** The write-ahead record of an unfinished replacement, if one was on disk at startup. */
  readonly intent: Intent | null
  /** Why the current slot must be reinstalled, if that was known at startup. */
  readonly reinstall?: Reinstall | null
  /**
   * Converts a step's `now` to wall-clock time, for expiry and maintenance windows. Omit if `now` is wall-clock time.
   */
  readonly dateOf?: (now: Millis) => Millis
  readonly random: Random
}

export interface Replacement {
  /** Handles one input and returns the effects to run, in order. */
  step(now: Millis, input: ReplacementInput): ReplacementEffect[]
  view(): ReplacementView
}

interface ReplacementView {
  readonly stage: Stage['at']
  readonly current: Digest | null
  readonly wanted: Digest | null
  readonly token: number | null
  /** Whether a permit request is in flight. */
  readonly isAsking: boolean
  readonly needsNoPermit: boolean
  /** Whether the layer is unhealthy at a time when its new image could be blamed. */
  readonly isInDoubt: boolean
  readonly isRebooting: boolean
  readonly awaitsContact: boolean
  /** Set to the plan's generation when its image is unpacked and the node waits only for the pre-deploy command. */
  readonly awaitsPreDeploy: number | undefined
  readonly waitingFor: string
}

/**
 * Replaces the image of one layer on one node. This file records what each input says about the host, and then passes
 * the input to the current stage's row in transitions.ts.
 */
export function createReplacement(init: ReplacementInit): Replacement {
  const { node, intent, strategy = IN_PLACE, startFirst = START_FIRST } = init
  const effects: ReplacementEffect[] = []
  const permit = new PermitHolder(node, intent, effects)
  const m: ReplacementState = {
    node,
    get strategy() {
      return permit.update?.startsFirst === true ? startFirst : strategy
    },
    permit,
    promotedUnder: init.promotedUnder,
    ledger: new LedgerCache(node, init.layer),
    random: init.random,
    dateOf: init.dateOf ?? (now => now),
    effects,
    now: millis(0),
    stage: intent === null ? { at: 'idle' } : { at: 'resuming', intent },
    again: null,
    failures: 0,
    failedFlips: 0,
    setback: null,
    strikes: null,
    current: init.current ?? (strategy.withoutImage === 'installed-system' ? INSTALLED_SYSTEM : null),
    reinstall: init.reinstall ?? null,
    health: { state: 'unknown', reason: 'no check has run yet' },
    consent: null,
    staged: NO_CONDITIONS,
    beside: {},
    cutOffAt: null,
    waitingFor: "this host has not read its group's ledger yet",
    announced: null,
  }
  // An image that was started before the restart must be verified or rolled back even if no ledger value arrives.
  if (intent?.act === 'replace' && m.strategy.progress(m, intent) !== undefined) m.again = m.now
  return {
    step(now, input) {
      m.now = now
      m.ledger.findPlan()
      m.permit.observe(input)
      m.strategy.observe(m, input)
      handle(m, input)
      if (m.stage.at === 'idle' && (input.type === 'ledger' || input.type === 'health')) reportRelapse(m)
      const at = m.permit.saving === null ? (rowOf(m.stage).wakeAt?.(m, m.stage) ?? m.again) : m.permit.saving.again
      if (at !== null) effects.push({ type: 'wakeAt', at })
      return effects.splice(0)
    },
    view: () => viewOf(m),
  }
}

function handle(m: ReplacementState, input: ReplacementInput): void {
  const { permit, stage } = m
  const row = rowOf(stage)
  switch (input.type) {
    case 'wake':
      if (permit.saving?.again != null && m.now >= permit.saving.again) return permit.saveAgain()
      if (m.again === null || m.now < m.again) break
      m.again = null
      return moveTo(m, (row.retry ?? row.enter)?.(m, stage))
    case 'intent-persisted':
      m.failures = 0
      if (permit.saving === null) return
      permit.saved()
      return moveTo(m, (permit.isLeaving ? row.leaving?.(m, stage, { type: 'leaving' }) : undefined) ?? stage)
    case 'intent-not-persisted':
      if (permit.saving === null) return
      permit.saveFailed(backoff(m))
      m.waitingFor = `cannot save the update's progress to disk (permit ${permit.token}): ${input.reason}`
      return
    case 'health': {
      const wasFailing = m.health.state === 'failing'
      m.health = { state: input.health, reason: input.reason }
      return dispatch(m, { type: 'health', wasFailing })
    }
    default:
      record(m, input)
  }
  dispatch(m, input)
}

function dispatch(m: ReplacementState, input: StageInput): void {
  // A stage whose intent is not on disk yet has not begun, so any answer is to an earlier stage's step.
  if (m.permit.saving !== null && input.type !== 'leaving') return
  moveTo(m, rowOf(m.stage)[input.type]?.(m, m.stage, input as never))
}

/** Records the facts that hold in every stage. */
function record(m: ReplacementState, input: ReplacementInput): void {
  switch (input.type) {
    case 'ledger':
      return recordLedger(m, input)
    case 'reinstall':
      // An operator's order to reinstall is also an order to try again.
      if (input.reinstall?.ordered === true && m.reinstall?.ordered !== true) {
        m.setback = null
        m.strategy.forgetAttempts?.()
      }
      m.reinstall = input.reinstall
      return
    case 'consent':
      m.consent = input.consent
      return
    case 'beside':
      m.beside = input.layers
      return
    case 'staged':
      m.staged = input.conditions ?? NO_CONDITIONS
      return
    case 'removed':
      m.current = null
      m.health = { state: 'unknown', reason: 'nothing is installed' }
      return
    case 'cut-off':
    case 'contact-checked':
      if (input.type === 'cut-off' || input.isCutOff) m.cutOffAt = m.now
      return
    case 'clock-jumped':
      if (m.cutOffAt !== null) m.cutOffAt = millis(m.cutOffAt + input.by)
  }
}

function recordLedger(m: ReplacementState, input: Input<'ledger'>): void {
  const wasPaused = m.ledger.app?.phase === 'paused'
  const { phase } = m.ledger.observe(input)
  // When the rollout pauses, end this host's backoff from its last failed attempt, so that it retries as soon as the
  // rollout resumes. If the backoff has already expired, forget that failure, since it did not cause the pause.
  if (phase === 'paused' && !wasPaused && m.setback !== null)
    m.setback = m.now < m.setback.until ? { ...m.setback, until: m.now } : null
  if (wasPaused && phase === 'reversing') m.strategy.forgetAttempts?.()
}

function viewOf(m: ReplacementState): ReplacementView {
  const { stage } = m
  return {
    stage: stage.at,
    current: m.current,
    wanted: wantedImage(stage),
    token: m.permit.token,
    isAsking: m.permit.isAsking,
    needsNoPermit: needsNoPermit(m),
    isInDoubt: m.health.state !== 'passing' && (stage.at === 'verifying' || runsNewImage(m)),
    isRebooting: m.strategy.reboots && (stage.at === 'flipping' || stage.at === 'reverting') && m.again === null,
    awaitsContact: (stage.at === 'verifying' && stage.awaitsContact) || awaitsVoters(m),
    awaitsPreDeploy: stage.at === 'asking' && stage.wanted.awaitsPreDeploy ? stage.wanted.generation : undefined,
    waitingFor: m.waitingFor,
  }
}

function wantedImage(stage: Stage): Digest | null {
  if (stage.at === 'installing') return stage.image
  if ('wanted' in stage) return stage.wanted.image
  return 'intent' in stage && stage.intent.act === 'replace' ? stage.intent.to : null
}

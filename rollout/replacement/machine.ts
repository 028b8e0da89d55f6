import { type Digest, INSTALLED_SYSTEM, type Millis, millis, type NodeId, type Random } from '../../protocol/index.ts'
import { coversApps } from '../ledger/state/state.ts'
import type { Permit } from '../ledger/state/value.ts'
import type { HostLabels } from '../placement/index.ts'
import {
  askReady,
  bind,
  install,
  intentFor,
  onPermitRefused,
  reconcile,
  schedulePermitRequest,
} from './acquire-permit.ts'
import { onExit } from './crash-loop.ts'
import { isInDoubt } from './cut-off.ts'
import { drain, onReread, reread, returnToService } from './drain-and-flip.ts'
import { onFlipFailed, onUndrainFailed } from './flip-failure.ts'
import { onHealth, reportIfUnhealthy } from './health.ts'
import { abandon, leave, proposeRelease, release, released } from './release-permit.ts'
import { onRemovalRead, onRemoved, onRemoveFailed } from './remove.ts'
import { hasBegun, onResumeRead, stopAwaitingVoters } from './resume.ts'
import {
  backoff,
  becomeIdle,
  holdsNothing,
  needsNoPermit,
  noteSetback,
  POLL_MS,
  type ReplacementState,
  type Stage,
  setLedger,
  setStatus,
} from './state.ts'
import { awaitsVoters, isSuperseded } from './stranded.ts'
import { drained, handOver, readBeforeDrain } from './surge.ts'
import { isRebooting } from './system.ts'
import { nextWake, runDue } from './timing.ts'
import type { Conditions, Intent, Mark, ReplacementEffect, ReplacementInput, SystemInit } from './types.ts'
import {
  beginRecovery,
  checkVerification,
  commit,
  goBack,
  nextConfirmation,
  onClockJump,
  onContactChecked,
  recover,
  succeed,
  verify,
} from './verify-health.ts'

/** The default conditions: no requirements, reversible. */
const NO_CONDITIONS: Conditions = { requires: {}, reversible: true }

const UNSELECTED: HostLabels = { name: '', matches: () => false }

export interface ReplacementInit {
  readonly node: NodeId
  readonly layer: string
  /** The layer is the host itself, and is replaced by launching a new host first. */
  readonly surges?: boolean
  /**
   * Whether the layer is an app (it runs releases). Such a layer is emptied when the app is not wanted on this host.
   */
  readonly removable?: boolean
  /** Whether a built-in fallback runs when the layer is emptied, as the packaged fleetd does for the agent layer. */
  readonly hasFallback?: boolean
  /** Set if switching this layer to another image may reboot the host. */
  readonly system?: SystemInit | undefined
  /** The image in the current slot at startup. */
  readonly current: Digest | null
  /** The write-ahead record of an unfinished replacement, if one was on disk at startup. */
  readonly intent: Intent | null
  /** Why the current slot must be reinstalled, if it was already marked as tainted at startup. */
  readonly mark?: Mark | null
  /**
   * Converts a step's `now` to wall-clock time, for expiry and maintenance windows. Omit if `now` is wall-clock time.
   */
  readonly dateOf?: (now: Millis) => Millis
  readonly random: Random
}

export interface Replacement {
  /** Handles one input and returns the effects to run, in order. */
  step(now: Millis, input: ReplacementInput): ReplacementEffect[]
  /** Returns a snapshot of the machine's state, for `fleetctl rollout explain` and tests. */
  view(): {
    readonly stage: Stage['at']
    readonly current: Digest | null
    readonly wanted: Digest | null
    readonly token: number | null
    readonly needsNoPermit: boolean
    readonly isInDoubt: boolean
    readonly isRebooting: boolean
    readonly awaitsContact: boolean
    /** Set to the plan's generation when its image is unpacked and the node waits only for the pre-deploy command. */
    readonly awaitsPreDeploy: number | undefined
    readonly waitingFor: string
  }
}

/**
 * Replaces the image of one layer on one node:
 *
 * fetch, verify and unpack -> `ready` hook -> permit -> persist intent -> drain -> confirm the permit by quorum -> flip
 * -> healthy for `minHealthy` and confirmed by peers -> release `ok`
 *
 * If the image is not healthy by the deadline, or its program keeps exiting, the layer flips back under the same permit
 * and releases it as `rolledback`.
 * The node goes down only under a permit that the ledger holds, and the intent stays on disk for exactly as long as the
 * node may be down. Once its release is proposed, a permit is never used again (`ReleaseIntent`).
 *
 * A surging layer launches the new host first and drains last (see surge.ts):
 *
 * ... permit -> persist intent -> confirm the permit -> launch the new host -> healthy for `minHealthy` and confirmed
 * by peers -> confirm the permit -> drain -> release `ok` -> leave and terminate this host
 *
 * This host serves until the new one is healthy. If that never happens, the new host is terminated instead.
 */
export function createReplacement(init: ReplacementInit): Replacement {
  const m: ReplacementState = {
    node: init.node,
    layer: init.layer,
    surges: init.surges === true,
    removable: init.removable === true,
    hasFallback: init.hasFallback === true,
    system: init.system ?? null,
    isOnTrial: init.system?.isOnTrial === true,
    attempts: init.system?.attempts ?? null,
    seat: init.node,
    random: init.random,
    dateOf: init.dateOf ?? (now => now),
    stage: init.intent === null ? { at: 'idle' } : { at: 'resuming', intent: init.intent, again: null },
    current: init.current ?? (init.system === undefined ? null : INSTALLED_SYSTEM),
    ledger: null,
    value: null,
    plan: undefined,
    newestPlan: undefined,
    plans: () => undefined,
    host: UNSELECTED,
    mark: init.mark ?? null,
    consent: null,
    conditions: NO_CONDITIONS,
    refusal: null,
    beside: {},
    health: { state: 'unknown', reason: 'no check has run yet' },
    saving: null,
    givenBack: null,
    failures: 0,
    flipFailures: 0,
    setback: null,
    cutOffAt: null,
    strikes: null,
    isLeaving: false,
    isAsking: false,
    waitingFor: "this host has not read its group's ledger yet",
    announced: null,
    effects: [],
  }
  // If the layer switched images before the restart, wake at once. Its health must be verified, and the image rolled
  // back if need be, even if no ledger update arrives.
  if (m.stage.at === 'resuming' && hasBegun(m, m.stage.intent)) m.stage = { ...m.stage, again: millis(0) }
  return {
    step(now, input) {
      m.effects = []
      // A plan can arrive after the ledger value that names it.
      if (m.ledger?.plan != null) m.plan ??= m.plans(m.ledger.plan)
      handle(m, now, input)
      const at = nextWake(m, now)
      if (at !== null) m.effects.push({ type: 'wakeAt', at })
      return m.effects
    },
    view: () => {
      const { stage, current, waitingFor } = m
      return {
        stage: stage.at,
        current,
        wanted:
          'wanted' in stage
            ? stage.wanted.image
            : 'intent' in stage && stage.intent.act === 'replace'
              ? stage.intent.to
              : stage.at === 'installing'
                ? stage.image
                : null,
        token: 'intent' in stage ? stage.intent.token : null,
        needsNoPermit: needsNoPermit(m),
        isInDoubt: isInDoubt(m),
        isRebooting: isRebooting(m),
        awaitsContact: (stage.at === 'verifying' && stage.awaitsContact === true) || awaitsVoters(m),
        awaitsPreDeploy: stage.at === 'asking' && stage.wanted.awaitsPreDeploy ? stage.wanted.generation : undefined,
        waitingFor,
      }
    },
  }
}

/** Releases the `recover` permit, which a ledger recovery gives to every node that might be out of service. */
function releaseRecoveryPermit(m: ReplacementState, permit: Permit): void {
  if (holdsNothing(m.stage.at)) release(m, permit, 'skipped', 'the node is in service after the ledger recovery')
}

type Input<Type extends ReplacementInput['type']> = Extract<ReplacementInput, { type: Type }>

function onLedger(m: ReplacementState, now: Millis, { value, plans, host, seat }: Input<'ledger'>): void {
  m.plans = plans
  m.host = host ?? UNSELECTED
  m.seat = seat ?? m.node
  // When the rollout pauses, end this host's backoff from its last failed attempt, so that it retries as soon as the
  // rollout resumes. If the backoff has already expired, forget that failure, since it did not cause the pause.
  const wasPaused = m.ledger?.phase === 'paused'
  if (setLedger(m, value).phase === 'paused' && !wasPaused && m.setback !== null)
    m.setback = now < m.setback.until ? { ...m.setback, until: now } : null
  if (wasPaused && m.ledger?.phase === 'reversing') m.attempts = null
  if (m.stage.at === 'resuming' && m.stage.again === null) {
    m.stage = { ...m.stage, again: now }
    return runDue(m, now)
  }
  if (!holdsNothing(m.stage.at)) return checkVerification(m, now)
  reconcile(m, now)
  reportIfUnhealthy(m, now)
}

function onGranted(m: ReplacementState, now: Millis, input: Input<'granted'>): void {
  const { permit, apps = [], before } = input
  // A `recover` permit only reserves disruption budget after a ledger recovery. It allows no update, so release it.
  if (permit.kind === 'recover') return releaseRecoveryPermit(m, permit)
  if (m.stage.at !== 'asking') return
  // A late reply to a duplicate request can name a permit that has since been released.
  if (permit.token === m.givenBack)
    return onPermitRefused(m, now, 'no-quorum', 'ignored a stale grant of a permit that was already released')
  if (m.isLeaving) return release(m, permit, 'skipped', 'the host is leaving the fleet')
  if (input.mayBeAbandoned === true)
    return release(m, permit, 'skipped', 'the permit is left over from an earlier request')
  // Release a permit that was granted to an earlier request of another kind. A `renew` permit is for changes outside a
  // rollout. It is not interchangeable with a rollout's permit, because the ledger does not record its result.
  if ((permit.kind === 'renew') !== m.stage.wanted.converges)
    return release(m, permit, 'skipped', `the permit was granted for a different operation (${permit.kind})`)
  if (permit.kind !== 'renew' && permit.generation !== m.stage.wanted.generation)
    return release(
      m,
      permit,
      'skipped',
      `the permit was granted for generation ${permit.generation}, not for the current rollout`,
    )
  if (!coversApps(permit, apps))
    return release(
      m,
      permit,
      'skipped',
      'the permit does not cover an app that was added to the host after the permit was granted',
    )
  const intent = intentFor(m, permit, m.stage.wanted, before)
  if (m.refusal === null) bind(m, intent)
  else release(m, { ...intent, unproven: true }, 'rolledback', m.refusal)
}

function onStageFailed(m: ReplacementState, now: Millis, { image, reason, isFinal }: Input<'stage-failed'>): void {
  const { stage } = m
  if (stage.at !== 'installing' && stage.at !== 'staging') return
  if (image !== (stage.at === 'staging' ? stage.wanted.image : stage.image)) return
  // If this host can never run the image, take a permit just to report the failure, so that the rollout does not wait.
  if (isFinal === true && stage.at === 'staging' && stage.wanted.kind === 'replace' && !stage.wanted.converges) {
    m.conditions = NO_CONDITIONS
    m.refusal = reason
    m.stage = { at: 'asking', wanted: stage.wanted, asked: null, again: null }
    return schedulePermitRequest(m, now, stage.wanted)
  }
  m.stage = { ...stage, again: backoff(m, now) }
  setStatus(m, 'fetching', reason)
}

function handle(m: ReplacementState, now: Millis, input: ReplacementInput): void {
  if (input.type === 'granted' || input.type === 'not-granted') m.isAsking = false
  switch (input.type) {
    case 'wake':
      return runDue(m, now)
    case 'clock-jumped':
      return onClockJump(m, input.by)
    case 'ledger':
      return onLedger(m, now, input)
    case 'marked':
    case 'consent':
      if (input.type === 'marked' && input.mark?.ordered === true && m.mark?.ordered !== true) {
        m.setback = null
        m.attempts = null
      }
      if (input.type === 'marked') m.mark = input.mark
      else m.consent = input.consent
      if (holdsNothing(m.stage.at) && m.stage.at !== 'installing') reconcile(m, now)
      return
    case 'staged':
      m.conditions = input.conditions ?? NO_CONDITIONS
      m.refusal = null
      if (m.stage.at === 'staging' && m.stage.wanted.image === input.image) return askReady(m, m.stage.wanted)
      if (m.stage.at === 'installing' && m.stage.image === input.image) return install(m, now, input.image)
      return
    case 'beside':
      m.beside = input.layers
      if (m.stage.at === 'asking') schedulePermitRequest(m, now, m.stage.wanted)
      if (m.stage.at === 'installing' && m.stage.again !== null) m.stage = { ...m.stage, again: now }
      return
    case 'stage-failed':
      return onStageFailed(m, now, input)
    case 'ready':
      if (m.stage.at !== 'readying') return
      if (input.answer === 'ok') {
        const { wanted } = m.stage
        m.stage = { at: 'asking', wanted, asked: null, again: null }
        return schedulePermitRequest(m, now, wanted)
      }
      m.stage = { ...m.stage, again: input.answer === 'busy' ? millis(now + POLL_MS.busy) : backoff(m, now) }
      setStatus(
        m,
        'staged',
        input.answer === 'busy'
          ? `the ready hook reports that the host is busy: ${input.reason}`
          : `the ready hook failed: ${input.reason}`,
      )
      return
    case 'granted':
      return onGranted(m, now, input)
    case 'not-granted':
      return onPermitRefused(m, now, input.refusal, input.reason)
    case 'intent-persisted':
      m.saving = null
      m.failures = 0
      if (m.isLeaving && !m.surges && m.stage.at !== 'releasing') return leave(m)
      if (m.stage.at === 'binding') return m.surges ? reread(m, now, m.stage.intent) : drain(m, now, m.stage.intent)
      if (m.stage.at === 'reverting') goBack(m, m.stage.intent)
      if (m.stage.at === 'releasing') proposeRelease(m, m.stage.intent)
      return
    case 'intent-not-persisted':
      if (m.saving === null) return
      m.saving = { ...m.saving, again: backoff(m, now) }
      m.waitingFor = `cannot save the update's progress to disk (permit ${m.saving.intent.token}): ${input.reason}`
      return
    case 'forgotten':
      if (input.permit.kind === 'recover') return releaseRecoveryPermit(m, input.permit)
      if (needsNoPermit(m)) release(m, input.permit, 'skipped', 'the host was not ready to use the permit')
      return
    case 'drained':
      if (m.stage.at === 'handing-over') return drained(m, now, input.answer, input.reason)
      if (m.stage.at !== 'draining') return
      if (input.answer === 'ok' && m.setback?.step === 'drain') m.setback = null
      if (input.answer === 'ok') return reread(m, now, m.stage.intent)
      if (input.answer === 'busy') {
        m.stage = { ...m.stage, again: millis(now + POLL_MS.busy) }
        setStatus(m, 'draining', `cannot drain yet, will retry: ${input.reason}`)
        return
      }
      noteSetback(m, now, { plan: m.stage.intent.plan, step: 'drain', reason: input.reason })
      return returnToService(m, m.stage.intent, `the drain hook failed: ${input.reason}`)
    case 'undrained':
      if (m.stage.at === 'reverting') return beginRecovery(m, now, m.stage.intent)
      if (m.stage.at !== 'undraining') return
      m.stage = { ...m.stage, at: 'recovering', since: now, outcome: 'skipped' }
      return recover(m, now)
    case 'undrain-failed':
      return onUndrainFailed(m, now, input.reason, input.isFinal === true)
    case 'reread':
      if (m.stage.at === 'resuming') return onResumeRead(m, now, m.stage.intent, input.value)
      if (m.stage.at === 'handing-over') return readBeforeDrain(m, now, input.asked, input.value)
      if (m.stage.at === 'removing') return onRemovalRead(m, now, input.asked, input.value)
      return onReread(m, now, input.asked, input.value)
    case 'flipped':
      if (!m.surges) m.current = input.image
      if (m.stage.at === 'flipping') return verify(m, now, m.stage.intent)
      if (m.stage.at === 'reverting') return beginRecovery(m, now, m.stage.intent)
      if (m.stage.at === 'installing') {
        becomeIdle(m)
        reconcile(m, now)
      }
      return
    case 'flip-failed':
      return onFlipFailed(m, now, input)
    case 'removed':
      return onRemoved(m, now)
    case 'remove-failed':
      return onRemoveFailed(m, now, input.reason)
    case 'health':
      return onHealth(m, now, input.health, input.reason)
    case 'exited':
      return onExit(m, now, input.exit)
    case 'cut-off':
      m.cutOffAt = now
      return
    case 'contact-checked':
      return onContactChecked(m, now, input.isCutOff)
    case 'confirmed':
      if (m.stage.at !== 'verifying' || m.stage.confirm !== 'asked') return
      if (input.enough) return m.surges ? handOver(m, now, m.stage.intent) : commit(m, m.stage.intent)
      m.stage = { ...m.stage, confirm: nextConfirmation(now, m.stage.healthySince) }
      setStatus(m, 'verifying', input.reason)
      return checkVerification(m, now)
    case 'committed':
      m.isOnTrial = false
      if (m.stage.at === 'committing') succeed(m, m.stage.intent)
      return
    case 'commit-failed':
      if (m.stage.at !== 'committing') return
      m.stage = { ...m.stage, again: backoff(m, now) }
      setStatus(m, 'verifying', `cannot make the new system image the boot default: ${input.reason}`)
      return
    case 'released':
      if (m.stage.at === 'releasing') return released(m, now, m.stage.intent)
      return
    case 'not-released':
      if (m.stage.at !== 'releasing') return
      if (input.gone) return released(m, now, m.stage.intent)
      if (input.noQuorum === true && isSuperseded(m, m.stage.intent)) return abandon(m, now)
      m.stage = { ...m.stage, again: backoff(m, now) }
      m.waitingFor = `cannot release permit ${m.stage.intent.token}: ${input.reason}`
      return
    case 'lock-wanted':
      return stopAwaitingVoters(m)
    case 'leaving':
      return leave(m)
    case 'retire-failed':
      if (m.stage.at !== 'retiring') return
      m.stage = { ...m.stage, again: backoff(m, now) }
      setStatus(m, 'draining', `the new host has taken over, but terminating this one failed: ${input.reason}`)
      return
    default:
      return input satisfies never
  }
}

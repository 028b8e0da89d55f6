import { INSTALLED_SYSTEM, type LayerState, type Millis, millis } from '../../protocol/index.ts'
import { isLocalToken } from '../ledger/local/ledger.ts'
import { activePhase } from '../ledger/rules/stages.ts'
import type { Permit } from '../ledger/state/value.ts'
import { blame, PROMPT_RETURN_MS, recordedFault, strikesAfter } from './blame.ts'
import { PERMIT_READ_VALID_MS, releaseAfter } from './permit.ts'
import { afterRefusal, hasMovedUp, headStartOfOthers, noteSetback, scheduleRequest } from './queue.ts'
import {
  backoff,
  NO_CONDITIONS,
  type ReplacementState,
  retryLater,
  type Stage,
  type StageAt,
  setStatus,
  type Verifying,
} from './state.ts'
import { isIrreversible } from './strategies/in-place.ts'
import type { Progress } from './strategies/strategy.ts'
import type { Input, Intent, Outcome, ReleaseIntent, ReplaceIntent, ReplacementInput } from './types.ts'
import { intentFor, isSameUpdate, moveOf, planOfImage, reasonToCancel, unmetRequirement } from './update.ts'
import {
  askPeersIfDue,
  checkContact,
  describeMissedDeadline,
  diagnose,
  nextCheck,
  nextConfirmation,
  noteExit,
  noteHealth,
  staysHealthy,
} from './verification.ts'

// Every transition of the replacement machine. `STAGES` has a row for each stage, and the functions below it hold the
// longer branches. No other file changes the stage. docs/internals/replacement.md has the diagram.

/** How often a first install rechecks the layers that its image requires. */
const RECHECK_MS = 5_000
/** The layer rolls back after this many failed attempts to switch to the new image. */
const FLIP_ATTEMPTS = 5

const NOT_READY = 'the host was not ready to use the permit'
const PERMIT_LOST = "the ledger no longer holds this node's permit"
const REMOVAL_UNCONFIRMED = 'a majority of the voters has not confirmed that the app should stop'
const SUPERSEDED = 'the voters do not answer, and a plan with local coordination is waiting'

/** The stage to move to, or undefined to stay. */
type Next = Stage | undefined

export type StageInput = Exclude<ReplacementInput, { type: 'health' }> | { type: 'health'; wasFailing: boolean }

/** What one stage does. It ignores an input for which it has no handler. */
export type Row<S extends Stage> = {
  /** Starts the stage's step. If an intent is being saved, this waits until it is on disk. */
  enter?(m: ReplacementState, stage: S): Next
  /** Runs when `m.again` is due. The default is `enter`. */
  retry?(m: ReplacementState, stage: S): Next
  /** When to wake a stage that has its own deadlines. The default is `m.again`. */
  wakeAt?(m: ReplacementState, stage: S): Millis | null
} & { [I in StageInput as I['type']]?: (m: ReplacementState, stage: S, input: I) => Next }

const IDLE: Stage = { at: 'idle' }

/** A stage without a permit has disrupted nothing, so it is abandoned whenever the layer should do something else. */
const WITHOUT_PERMIT: Row<Stage> = {
  ledger: reconcile,
  reinstall: reconcile,
  consent: reconcile,
  // A layer that fails its checks need not wait its turn.
  health: (m, _, { wasFailing }) => (wasFailing === (m.health.state === 'failing') ? undefined : reconcile(m)),
  granted: (m, _, { permit }) => (permit.kind === 'recover' ? releaseUnused(m, permit) : undefined),
  forgotten: (m, _, { permit }) =>
    permit.kind === 'recover' || needsNoPermit(m) ? releaseUnused(m, permit) : undefined,
}

export const STAGES: { readonly [At in Stage['at']]: Row<StageAt<At>> } = {
  idle: {
    ...WITHOUT_PERMIT,
    enter(m) {
      m.failures = 0
      return reconcile(m)
    },
  },

  'awaiting-health': {
    ...WITHOUT_PERMIT,
    enter(m) {
      m.again = millis(m.now + m.ledger.plan!.body.deadline)
      return reconcile(m)
    },
    retry: reconcile,
    health: reconcile,
    'clock-jumped'(m, _, { by }): undefined {
      if (m.again !== null) m.again = millis(m.again + by)
    },
  },

  installing: {
    ...WITHOUT_PERMIT,
    enter(m, { image }): undefined {
      m.effects.push({ type: 'stage', image, plan: planOfImage(m, image) })
      setStatus(m, 'fetching', "no image is installed; fetching the group's current image")
    },
    retry: (m, { image }) => void m.effects.push({ type: 'stage', image, plan: planOfImage(m, image) }),
    reinstall: () => undefined,
    consent: () => undefined,
    beside(m): undefined {
      if (m.again !== null) m.again = m.now
    },
    staged(m, stage, { image }): undefined {
      if (image !== stage.image) return
      const missing = unmetRequirement(m)
      stage.flips = missing === undefined
      m.again = stage.flips ? null : millis(m.now + RECHECK_MS)
      if (missing === undefined) m.effects.push({ type: 'flip', image, actBy: null })
      else setStatus(m, 'staged', missing)
    },
    'stage-failed': (m, stage, { image, reason }) =>
      image === stage.image ? retryLater(m, 'fetching', reason) : undefined,
    flipped: () => IDLE,
    'flip-failed'(m, stage, { reason }): undefined {
      stage.flips = false
      retryLater(m, 'starting', reason)
    },
  },

  // The cached ledger value may be stale, so a host that cannot reach the voters keeps the app running.
  removing: {
    ...WITHOUT_PERMIT,
    enter(m, stage) {
      if (stage.stops) return void m.effects.push({ type: 'remove', reason: 'the last attempt to stop the app failed' })
      stage.since = m.now
      m.effects.push({ type: 'reread', asked: m.now })
    },
    reread(m, stage, { asked, value }) {
      if (stage.stops || asked < stage.since) return
      const move = value && moveOf(m, m.ledger.recordRead(value))
      if (move?.type !== 'remove') return reconcile(m) ?? retryRemoval(m, stage, REMOVAL_UNCONFIRMED)
      stage.stops = true
      m.again = null
      setStatus(m, 'draining', `stopping: ${move.reason}`)
      m.effects.push({ type: 'remove', reason: move.reason })
      return
    },
    removed(m) {
      setStatus(m, 'empty', 'the app is stopped')
      return IDLE
    },
    'remove-failed': (m, stage, { reason }) => retryRemoval(m, stage, reason),
  },

  staging: {
    ...WITHOUT_PERMIT,
    enter(m, stage) {
      m.failures = 0
      const wait = headStartOfOthers(m, stage.wanted)
      if (wait === 0) return fetchImage(m, stage)
      m.again = millis(m.now + wait)
      const reason = `waiting to fetch ${stage.wanted.version}: nodes earlier in the rollout fetch it first`
      setStatus(m, restingState(m), reason)
    },
    retry: fetchImage,
    staged: (_, { wanted }, { image }) => (image === wanted.image ? { at: 'readying', wanted } : undefined),
    'stage-failed'(m, { wanted }, { image, reason, isFinal }) {
      if (image !== wanted.image) return
      if (isFinal !== true || wanted.kind !== 'replace' || wanted.converges) return retryLater(m, 'fetching', reason)
      // This host can never run the image. It takes a permit just to report that, so that the rollout does not wait.
      m.staged = { ...NO_CONDITIONS, refusal: reason }
      return { at: 'asking', wanted, asked: null }
    },
  },

  readying: {
    ...WITHOUT_PERMIT,
    enter(m, { wanted }): undefined {
      m.effects.push({ type: 'ask-ready', image: wanted.image })
      setStatus(m, 'staged', 'running the ready hook')
    },
    ready(m, { wanted }, { answer, reason }) {
      if (answer === 'ok') return { at: 'asking', wanted, asked: null }
      const what = answer === 'busy' ? 'reports that the host is busy' : 'failed'
      return retryLater(m, 'staged', `the ready hook ${what}: ${reason}`, answer === 'busy')
    },
  },

  asking: {
    ...WITHOUT_PERMIT,
    enter: scheduleRequest,
    beside: scheduleRequest,
    retry(m, stage) {
      if (m.permit.isLeaving || m.permit.isAsking) return
      const move = moveOf(m, m.ledger.app!)
      if (move.type !== 'replace' || !move.wanted.open || !isSameUpdate(move.wanted, stage.wanted)) return reconcile(m)
      stage.wanted = move.wanted
      stage.asked = m.ledger.app!.version
      return void m.permit.ask(move.wanted)
    },
    granted: takePermit,
    'not-granted': (m, stage, { refusal, reason }) => askAgain(m, stage, refusal !== 'no-quorum', reason),
  },

  draining: {
    enter(m, { intent }) {
      // A restart, a busy hook or a failed write may have taken long.
      const over = m.ledger.app === null ? undefined : reasonToCancel(m, intent, m.ledger.app)
      if (over !== undefined) return { at: 'undraining', intent, reason: over }
      m.effects.push({ type: 'drain', image: intent.to })
      return setStatus(m, 'draining', `draining under permit ${intent.token}`)
    },
    drained(m, { intent }, { answer, reason }) {
      if (answer === 'busy') return retryLater(m, 'draining', `cannot drain yet, will retry: ${reason}`, true)
      if (answer === 'failed') {
        noteSetback(m, { plan: intent.plan, step: 'drain', reason })
        return { at: 'undraining', intent, reason: `the drain hook failed: ${reason}` }
      }
      if (m.setback?.step === 'drain') m.setback = null
      return { at: 'rereading', intent }
    },
    leaving: leave,
  },

  rereading: {
    enter: m => void m.permit.reread(m.now),
    reread(m, { intent }, read) {
      const permit = m.permit.interpret(read, m.now)
      if (permit === 'outdated') return
      if (permit === 'no-quorum') {
        if (isSuperseded(m, intent)) return { at: 'undraining', intent, reason: SUPERSEDED }
        const { state, reason } = m.strategy.wording.awaitingQuorum
        return retryLater(m, state, reason)
      }
      const app = m.ledger.recordRead(read.value!)
      const over = permit === 'lost' ? PERMIT_LOST : reasonToCancel(m, intent, app)
      if (over !== undefined) return { at: 'undraining', intent, reason: over }
      if (permit === 'expired') return { at: 'rereading', intent }
      return { at: 'flipping', intent, before: m.health, actBy: millis(read.asked + PERMIT_READ_VALID_MS) }
    },
    'lock-wanted': (m, { intent }) => (awaitsVoters(m) ? { at: 'undraining', intent, reason: SUPERSEDED } : undefined),
    leaving: leave,
  },

  flipping: {
    enter(m, { intent: { to, token }, actBy }) {
      m.effects.push({ type: 'flip', image: to, actBy })
      if (actBy === null)
        return setStatus(m, 'starting', `completing the switch to the new operating system image (permit ${token})`)
      m.health = { state: 'unknown', reason: 'no check has run since the switch to the new image' }
      setStatus(m, 'starting', `${m.strategy.wording.flipping} under permit ${token}`)
    },
    retry: (m, stage) =>
      stage.halfDoneAt === undefined
        ? { at: 'rereading', intent: stage.intent }
        : { ...stage, before: m.health, actBy: null },
    flipped: (m, { intent }) => verify(m, intent),
    'flip-failed'(m, stage, { why, reason }) {
      const { intent, halfDoneAt } = stage
      const { symptom, rereads } = m.strategy.failedFlip
      if (why === 'failed') m.failedFlips += 1
      else m.health = stage.before
      if (why === 'late') return { at: 'rereading', intent }
      if (halfDoneAt !== undefined && m.now - halfDoneAt >= intent.deadline)
        return revert(m, blame(intent, 'flip-overdue', m.now), reason)
      if (why === 'refused' || m.failedFlips >= FLIP_ATTEMPTS) return revert(m, blame(intent, symptom, m.now), reason)
      if (why === 'failed' && !rereads) stage.halfDoneAt ??= m.now
      return retryLater(m, 'starting', reason, why === 'busy')
    },
    leaving: leave,
  },

  verifying: {
    enter(m, stage) {
      m.failures = 0
      const waiting = `waiting for the new ${m.strategy.wording.subject} to be healthy: ${m.health.reason}`
      setStatus(m, 'verifying', stage.healthySince === null ? waiting : staysHealthy(m, stage.intent))
      return judge(m, stage)
    },
    wakeAt: nextCheck,
    wake: judge,
    ledger: judge,
    health(m, stage) {
      noteHealth(m, stage)
      return judge(m, stage)
    },
    exited: (m, stage, { exit }) => noteExit(m, stage, exit),
    'contact-checked'(m, stage) {
      const { intent, contact, crashes } = stage
      if (contact !== 'asked') return
      stage.contact = isOverdue(m, stage) ? 'checked' : undefined
      if (stage.contact === 'checked') return judge(m, stage)
      // Before the deadline, the check was for a crash loop. The program may have recovered since.
      if (crashes?.failure === undefined || m.health.state !== 'failing' || diagnose(m, stage).fault !== 'image') return
      return revert(m, intent, crashes.failure)
    },
    confirmed(m, stage, { enough, reason }) {
      if (stage.confirm !== 'asked') return
      if (enough) return finish(m, stage)
      stage.confirm = nextConfirmation(m.now, stage)
      setStatus(m, 'verifying', reason)
      return judge(m, stage)
    },
    // The gap counts toward neither `minHealthy` nor the deadline.
    'clock-jumped'(_, stage, { by }): undefined {
      stage.flippedAt = millis(stage.flippedAt + by)
      if (stage.healthySince !== null) stage.healthySince = millis(stage.healthySince + by)
    },
    leaving: leave,
  },

  // The read and the drain can each take long, so the new instance's health is checked again after both.
  'handing-over': {
    enter(m, { intent: { to, token }, drains }) {
      const { subject } = m.strategy.wording
      if (drains) {
        m.effects.push({ type: 'drain', image: to })
        return setStatus(m, 'draining', `draining under permit ${token}: this ${subject}'s replacement has taken over`)
      }
      m.permit.reread(m.now)
      setStatus(m, 'verifying', `peers have confirmed that the new ${subject} is healthy; handing over to it`)
    },
    reread(m, stage, read) {
      const { intent, drains } = stage
      const { subject } = m.strategy.wording
      const permit = m.permit.interpret(read, m.now)
      if (drains || permit === 'outdated') return
      const waiting = `the new ${subject} is healthy, but there is no ledger quorum; this ${subject} keeps serving until its permit is confirmed`
      if (read.value === null) return retryLater(m, 'verifying', waiting)
      m.ledger.recordRead(read.value)
      if (permit === 'lost' && !m.strategy.outlivesPermit(m, intent, read.value))
        return { at: 'undraining', intent, reason: PERMIT_LOST }
      if (m.health.state !== 'passing') return verify(m, intent)
      return { ...stage, drains: m.now - read.asked <= PERMIT_READ_VALID_MS }
    },
    drained(m, stage, { answer, reason }) {
      if (m.health.state !== 'passing') return verify(m, stage.intent)
      if (answer === 'ok') return finish(m, stage)
      // This is retried forever: running both is harmless, and another replacement would not help.
      const isBusy = answer === 'busy'
      const what = `this ${m.strategy.wording.subject} is still running alongside its replacement`
      const why = `the drain hook ${isBusy ? 'is busy' : 'failed'}: ${reason}`
      return retryLater(m, 'draining', `${what}, because ${why}`, isBusy)
    },
    leaving: leave,
  },

  // Stopping the old instance disrupts nothing, so this needs no quorum.
  'draining-old': {
    enter(m, { intent }): undefined {
      m.effects.push({ type: 'drain', image: intent.to })
      setStatus(m, 'draining', 'the new instance has the traffic; draining the old one')
    },
    drained: finish,
    health: (m, { verified }) => (m.health.state === 'passing' ? undefined : verifyAgain(m, verified)),
    ledger: (m, { intent, verified }) => (isReversed(m, intent) ? verified : undefined),
    leaving: leave,
  },

  committing: {
    enter: m => void m.effects.push({ type: 'commit' }),
    committed: finish,
    'commit-failed': (m, { verified }, { reason, isUnhealthy }) =>
      isUnhealthy && verified !== undefined
        ? verifyAgain(m, verified)
        : retryLater(m, 'verifying', `${m.strategy.wording.commitFailed}: ${reason}`),
    leaving: leave,
  },

  // Undraining may restart the service, and that must count against the budget, so it comes before the release.
  undraining: {
    enter(m, stage): undefined {
      const { state, reason } = m.strategy.wording.cancelling
      m.failures = 0
      m.effects.push({ type: 'undrain' })
      setStatus(m, state, `${reason}: ${stage.reason}`)
    },
    retry: m => void m.effects.push({ type: 'undrain' }),
    undrained: (m, { intent, reason }) => ({ at: 'recovering', intent, since: m.now, outcome: 'skipped', reason }),
    'undrain-failed': retryUndrain,
    leaving: leave,
  },

  reverting: {
    enter(m, { intent }): undefined {
      const way = m.strategy.wayBack(m, intent)
      const isUndrain = way === 'undrain' || way === 'discard'
      m.effects.push(isUndrain ? { type: 'undrain' } : { type: 'flip', image: intent.from!, actBy: null })
    },
    flipped: recover,
    undrained: recover,
    'flip-failed': (m, { intent }, { why, reason }) =>
      why === 'refused' && m.strategy.reboots ? stayOnNewSystem(m, intent, reason) : retryLater(m, 'reverting', reason),
    'undrain-failed': retryUndrain,
    leaving: leave,
  },

  recovering: {
    enter: releaseIfRecovered,
    wakeAt: (_, { since, intent, checksContact }) => (checksContact ? null : millis(since + intent.deadline)),
    wake: releaseIfRecovered,
    health: releaseIfRecovered,
    'contact-checked'(m, stage, { isCutOff }) {
      if (!stage.checksContact) return
      const finding = isCutOff
        ? 'the old system is cut off too, so the host will retry the update'
        : 'the host reconnected once it was back on the old system, so the new one probably has no network'
      const intent = blame(stage.intent, 'network-rechecked', m.now, isCutOff)
      return { ...stage, intent, reason: `${stage.reason}; ${finding}`, checksContact: false }
    },
    'clock-jumped'(_, stage, { by }): undefined {
      stage.since = millis(stage.since + by)
    },
    leaving: leave,
  },

  releasing: {
    enter: (m, { intent }) => void m.permit.propose(intent),
    released: (m, { intent }) => afterRelease(m, intent),
    'not-released'(m, { intent }, { gone, noQuorum, reason }) {
      if (gone) return afterRelease(m, intent)
      if (noQuorum && isSuperseded(m, intent)) {
        m.permit.abandon()
        return IDLE
      }
      m.again = backoff(m)
      m.waitingFor = `cannot release permit ${intent.token}: ${reason}`
      return
    },
  },

  retiring: {
    enter(m): undefined {
      m.effects.push({ type: 'retire' })
      setStatus(m, 'draining', 'the new host has taken over; leaving the fleet and terminating this host')
    },
    'retire-failed': (m, _, { reason }) =>
      retryLater(m, 'draining', `the new host has taken over, but terminating this one failed: ${reason}`),
  },

  resuming: {
    retry: m => void m.permit.reread(m.now),
    ledger: m => (m.again === null ? void m.permit.reread(m.now) : undefined),
    reread: resume,
    'lock-wanted': (m, { intent }) => (awaitsVoters(m) ? resumeWithoutVoters(m, intent) : undefined),
    // The host has changed its group. Resuming the update would bring the old group's app back.
    removed(m) {
      m.permit.forget()
      return IDLE
    },
    leaving: leave,
  },
}

export const rowOf = ({ at }: Stage): Row<Stage> => STAGES[at] as Row<Stage>

/** Moves to a stage, and on to each stage that it leads to at once. This is the only place that assigns the stage. */
export function moveTo(m: ReplacementState, first: Next): void {
  for (let next = first; next !== undefined;) {
    m.stage = next
    m.again = null
    next = m.permit.saving === null ? rowOf(next).enter?.(m, next) : undefined
  }
}

// Before the permit

const restingState = ({ current }: ReplacementState): LayerState =>
  current === null || current === INSTALLED_SYSTEM ? 'empty' : 'running'

/** Starts, updates or drops the work that the ledger asks of a layer that holds no permit. */
function reconcile(m: ReplacementState): Next {
  const { stage, ledger } = m
  // Once a first image is starting, a change of image needs a permit. A removal is not left half done either.
  if (ledger.app === null || (stage.at === 'installing' && stage.flips) || (stage.at === 'removing' && stage.stops))
    return
  const move = moveOf(m, ledger.app)
  const refusal = m.strategy.refuse(m, move)
  if (refusal !== undefined) return stage.at === 'idle' ? setStatus(m, refusal.state, refusal.reason) : IDLE
  switch (move.type) {
    case 'nothing':
      return stage.at === 'idle' ? setStatus(m, restingState(m), move.reason) : IDLE
    case 'already':
      if (m.health.state !== 'passing' && ledger.isRollingForward()) {
        const plan = ledger.plan!.id
        if (stage.at !== 'awaiting-health' || stage.plan !== plan) return { at: 'awaiting-health', plan }
        const reason = `already running the target image; waiting for it to be healthy: ${m.health.reason}`
        if (m.again !== null) return setStatus(m, 'running', reason)
      } else if (stage.at !== 'idle') return IDLE
      m.effects.push({ type: 'already', generation: ledger.app.generation, image: move.image })
      return m.current === null ? undefined : setStatus(m, restingState(m), 'already running the target image')
    case 'remove':
      return stage.at === 'removing' ? undefined : { at: 'removing', since: m.now, stops: false }
    case 'install':
      if (stage.at === 'installing' && stage.image === move.image) return
      return { at: 'installing', image: move.image, flips: false }
    case 'replace':
      if (!('wanted' in stage) || !isSameUpdate(stage.wanted, move.wanted))
        return { at: 'staging', wanted: move.wanted }
      if (stage.at === 'asking' && hasMovedUp(m, stage.wanted, move.wanted)) m.again = null
      stage.wanted = move.wanted
      return stage.at === 'asking' ? scheduleRequest(m, stage) : undefined
  }
}

const retryRemoval = (m: ReplacementState, { stops }: StageAt<'removing'>, reason: string): Next =>
  retryLater(m, stops ? 'draining' : 'running', `cannot stop the app yet: ${reason}`)

function fetchImage(m: ReplacementState, { wanted: { image, plan, version } }: StageAt<'staging'>): undefined {
  m.effects.push({ type: 'stage', image, plan })
  setStatus(m, 'fetching', image === INSTALLED_SYSTEM ? `preparing ${version}` : `fetching ${version} and unpacking it`)
}

function askAgain(m: ReplacementState, stage: StageAt<'asking'>, isRefused: boolean, reason: string): Next {
  const hasLedgerChanged = stage.asked !== null && m.ledger.app!.version > stage.asked
  stage.asked = null
  m.again = afterRefusal(m, stage.wanted, isRefused)
  setStatus(m, 'waiting', reason)
  return hasLedgerChanged ? reconcile(m) : undefined
}

function takePermit(m: ReplacementState, stage: StageAt<'asking'>, grant: Input<'granted'>): Next {
  if (grant.permit.kind === 'recover') return releaseUnused(m, grant.permit)
  if (m.permit.wasReleased(grant.permit))
    return askAgain(m, stage, false, 'ignored a stale grant of a permit that was already released')
  const declined = m.permit.reasonToDecline(grant, stage.wanted)
  if (declined !== undefined) return releaseUnused(m, grant.permit, declined)
  const intent = intentFor(m, stage.wanted, grant)
  if (m.staged.refusal !== undefined)
    return release(m, blame(intent, 'unsuitable-host', m.now), 'rolledback', m.staged.refusal)
  m.failures = 0
  m.failedFlips = 0
  m.permit.hold(intent)
  setStatus(m, 'waiting', `holds permit ${intent.token}`)
  return { at: m.strategy.firstStage, intent }
}

/**
 * Whether the layer neither holds a permit nor is about to request one. If so, a permit that is granted late can be
 * released. Keeping it could block other hosts for hours, while this layer waits for a fetch, ready hook, rollout
 * window or backoff.
 */
export function needsNoPermit({ stage, permit, again, setback }: ReplacementState): boolean {
  if (stage.at === 'installing') return permit.isLeaving || !stage.flips
  if (stage.at === 'removing') return permit.isLeaving || !stage.stops
  if (stage.at !== 'asking') return permit.token === null
  const isHeldBack = !stage.wanted.open || again === null || again === setback?.until
  return stage.asked === null && (permit.isLeaving || isHeldBack)
}

// Verifying the new image

function verify({ now, health }: ReplacementState, intent: ReplaceIntent, awaitsContact = false): Stage {
  const healthySince = health.state === 'passing' ? now : null
  return { at: 'verifying', intent, flippedAt: now, healthySince, confirm: 'not-yet', awaitsContact }
}

/** Keeps the deadline and the count of exits, or a program that always fails just after `minHealthy` would never fail. */
function verifyAgain({ now, health }: ReplacementState, earlier: Verifying): Stage {
  const isPassing = health.state === 'passing'
  const relapse = isPassing ? 'the new instance lost the traffic' : health.reason
  return { ...earlier, healthySince: isPassing ? now : null, confirm: 'not-yet', contact: undefined, relapse }
}

const isReversed = ({ ledger: { app } }: ReplacementState, { plan, kind }: ReplaceIntent): boolean =>
  app?.plan === plan && activePhase(app) === 'reversing' && kind === 'replace'

const isOverdue = ({ now }: ReplacementState, { flippedAt, intent }: Verifying): boolean =>
  now - flippedAt >= intent.deadline

/** Ends the verification if the rollout or the deadline says so. Otherwise asks the peers, once it is time. */
function judge(m: ReplacementState, stage: Verifying): Next {
  const { intent } = stage
  const { app } = m.ledger
  const hasOtherPlan = app !== null && app.plan !== intent.plan
  if (isReversed(m, intent)) return revert(m, blame(intent, 'rollout-reversed', m.now), 'the rollout is rolling back')
  if (app?.plan === intent.plan && app.stopped && intent.from === null)
    return release(m, intent, 'skipped', 'the rollout failed on another host')
  if (stage.awaitsContact && (isLocalToken(intent.token) ? hasOtherPlan : isSuperseded(m, intent)))
    return release(m, intent, 'skipped', 'a newer rollout started before this update was verified')
  if (!isOverdue(m, stage)) return askPeersIfDue(m, stage)
  const isOutage = diagnose(m, stage).fault !== 'image'
  const action = intent.kind === 'replace' ? 'go-back' : m.strategy.whenOverdue(m, intent, isOutage)
  if (action === 'go-back') return missDeadline(m, stage)
  if (action === 'give-up')
    return release(m, intent, 'rolledback', `not healthy within ${intent.deadline / 1000} s: ${m.health.reason}`)
  // Keep the permit until the layer is healthy or a new plan starts. That plan may be the fix, and needs its own permit.
  const unhealthy = `the layer was still unhealthy when another generation started: ${m.health.reason}`
  if (hasOtherPlan) return release(m, intent, 'rolledback', unhealthy)
  if (isOutage && m.strategy.isInterruptible) stage.awaitsContact = true
  return askPeersIfDue(m, stage)
}

function missDeadline(m: ReplacementState, stage: Verifying): Next {
  const { intent } = stage
  const { symptom, wasCutOff, fault } = diagnose(m, stage)
  if (fault === 'image' && stage.contact !== 'checked') return checkContact(m, stage)
  // A layer that cannot go back keeps verifying. If it became idle, it would report an unverified image as done.
  const isCurrent = m.ledger.app === null || (m.ledger.app.plan === intent.plan && m.ledger.isRollingForward())
  if (fault === 'network' && isCurrent && m.strategy.wayBack(m, intent) === 'none') return verify(m, intent, true)
  return revert(m, blame(intent, symptom, m.now, wasCutOff), describeMissedDeadline(m, stage))
}

/** Goes on to the strategy's next stage for a verified image, or reports the success. */
function finish(
  m: ReplacementState,
  stage: StageAt<'verifying' | 'handing-over' | 'draining-old' | 'committing'>,
): Stage {
  const { at, intent } = stage
  const { finalStages } = m.strategy
  const next = finalStages[at === 'verifying' ? 0 : finalStages.indexOf(at) + 1]
  if (next === undefined) return succeed(m, intent)
  if (next === 'handing-over') return { at: next, intent, drains: false }
  if (next === 'draining-old') return { at: next, intent, verified: stage as Verifying }
  return { at: next, intent, verified: stage.at === 'draining-old' ? stage.verified : undefined }
}

function succeed(m: ReplacementState, intent: ReplaceIntent): Stage {
  const passed = 'a required intermediate image is healthy and confirmed; continuing to the next image'
  return intent.passing ? release(m, intent, 'passed', passed) : release(m, intent, 'ok', 'healthy and confirmed')
}

// Going back

function revert(m: ReplacementState, blamed: ReplaceIntent, failure: string): Stage {
  const intent = { ...blamed, failure }
  const way = m.strategy.wayBack(m, intent)
  m.failures = 0
  if (way === 'none' || way === 'empty') {
    const note = isIrreversible(m, intent) ? '; not rolled back because the image is irreversible' : ''
    return release(m, intent, 'rolledback', `${failure}${note}`)
  }
  // Checks report only changes, so the health would stay unknown if it were reset while the same program runs.
  if (way !== 'undrain') m.health = { state: 'unknown', reason: 'no check has run since the rollback' }
  m.permit.hold(intent)
  setStatus(m, 'reverting', failure)
  return { at: 'reverting', intent }
}

type GoingBack = StageAt<'undraining' | 'reverting'>

function retryUndrain(m: ReplacementState, stage: GoingBack, failure: Input<'undrain-failed'>): Next {
  const { reboots, wording } = m.strategy
  if (failure.isFinal && reboots) return stayOnNewSystem(m, stage.intent, failure.reason)
  const state = stage.at === 'reverting' ? 'reverting' : wording.cancelling.state
  return retryLater(m, state, `${wording.undrainFailed}: ${failure.reason}`)
}

/** Releases the permit of a system that cannot be rolled back. Keeping it would block a rollout that repairs the host. */
function stayOnNewSystem(m: ReplacementState, intent: ReplaceIntent, why: string): Stage {
  const reason = [intent.failure, `the host cannot roll back to the previous system: ${why}`].filter(Boolean).join('; ')
  return release(m, blame(intent, 'rollback-refused', m.now), 'rolledback', reason)
}

function recover(m: ReplacementState, { intent }: StageAt<'reverting'>): Stage {
  const reason = intent.failure!
  const checksContact = m.strategy.reboots && recordedFault(intent) === 'network'
  if (checksContact) m.effects.push({ type: 'check-contact', waitMs: PROMPT_RETURN_MS })
  setStatus(m, 'reverting', `${m.strategy.wording.rolledBack}: ${reason}`)
  return { at: 'recovering', intent, since: m.now, outcome: 'rolledback', reason, checksContact }
}

/** Releases the permit once the previous image is healthy, or at the deadline. */
function releaseIfRecovered(m: ReplacementState, stage: StageAt<'recovering'>): Next {
  const { intent, since, outcome, reason } = stage
  if (stage.checksContact || (m.health.state !== 'passing' && m.now - since < intent.deadline)) return
  const staysDown = m.health.state === 'failing' && intent.failure !== null
  const fullReason = staysDown ? `${reason}${m.strategy.wording.stillUnhealthy}` : reason
  if (staysDown && m.strategy.reboots)
    return release(m, blame(intent, 'old-system-unhealthy', m.now), outcome, fullReason)
  // The time in which a reconnection counts as a strike starts only now.
  if (recordedFault(intent) === 'network') return release(m, { ...intent, inconclusiveAt: m.now }, outcome, reason)
  return release(m, intent, outcome, fullReason)
}

// Giving the permit back

function release(m: ReplacementState, update: ReplaceIntent, outcome: Outcome, reason: string): Stage {
  const extra = m.strategy.endAttempt?.(update, outcome, reason)
  return beginRelease(m, { ...releaseAfter(update, outcome, reason), ...extra })
}

/** A ledger recovery gives a `recover` permit to every node that might be out of service. It allows no update. */
function releaseUnused(m: ReplacementState, { token, kind }: Permit, why = NOT_READY): Stage {
  const reason = kind === 'recover' ? 'the node is in service after the ledger recovery' : why
  return beginRelease(m, { act: 'release', token, outcome: 'skipped', reason })
}

function beginRelease(m: ReplacementState, intent: ReleaseIntent): Stage {
  const { token, outcome, reason } = intent
  m.permit.release(intent)
  const state = retires(m, intent) ? 'draining' : 'verifying'
  setStatus(m, outcome === 'rolledback' ? 'failed' : state, outcome === 'ok' ? `releasing permit ${token}` : reason)
  return { at: 'releasing', intent }
}

const retires = ({ strategy }: ReplacementState, { outcome }: ReleaseIntent): boolean =>
  strategy.afterSuccess === 'retiring' && (outcome === 'ok' || outcome === 'passed')

function afterRelease(m: ReplacementState, intent: ReleaseIntent): Stage {
  if (retires(m, intent)) return { at: 'retiring', intent }
  const { failedToFollow, reason } = intent
  m.strikes = strikesAfter(intent, m.now)
  if (failedToFollow !== undefined) noteSetback(m, { ...failedToFollow, step: 'converge', reason })
  m.permit.forget()
  return IDLE
}

/** Frees the budget when the host leaves the fleet. If it returns, it updates from whichever image it had reached. */
function leave(m: ReplacementState, { intent }: { readonly intent: Intent }): Next {
  // A write in flight must end first, or its end would be mistaken for that of the release's write.
  if (intent.act !== 'replace' || !m.strategy.isInterruptible || m.permit.saving?.again === null) return
  if (intent.failure === null) return release(m, intent, 'skipped', 'the host is leaving the fleet')
  return release(m, intent, 'rolledback', intent.failure)
}

// After a restart

function resume(m: ReplacementState, { intent }: StageAt<'resuming'>, { value }: Input<'reread'>): Next {
  const progress = intent.act === 'replace' ? m.strategy.progress(m, intent) : undefined
  if (value === null) {
    // An image that is already running is verified or reverted anyway, since it may be why no voter answers.
    if (intent.act === 'replace' && progress !== undefined) return carryOn(m, intent, progress)
    if (isSuperseded(m, intent)) return resumeWithoutVoters(m, intent)
    m.again = backoff(m)
    return
  }
  m.ledger.recordRead(value)
  m.failures = 0
  const isHeld = m.permit.isListedIn(value)
  if (intent.act === 'release') return isHeld ? { at: 'releasing', intent } : afterRelease(m, intent)
  if (isHeld) {
    if (progress !== undefined) return carryOn(m, intent, progress)
    return intent.failure === null ? { at: m.strategy.firstStage, intent } : revert(m, intent, intent.failure)
  }
  if (m.strategy.outlivesPermit(m, intent, value)) return carryOn(m, intent, progress ?? { type: 'switched' })
  if (m.current === intent.from) return { at: 'undraining', intent, reason: PERMIT_LOST }
  setStatus(m, 'verifying', PERMIT_LOST)
  return { at: 'recovering', intent, since: m.now, outcome: 'rolledback', reason: PERMIT_LOST }
}

function carryOn(m: ReplacementState, intent: ReplaceIntent, progress: Progress): Stage {
  switch (progress.type) {
    case 'switching':
      return { at: 'flipping', intent, before: m.health, actBy: null, halfDoneAt: m.now }
    case 'switched':
      return verify(m, intent)
    case 'committing':
      return { at: 'committing', intent }
    case 'committed':
      return succeed(m, intent)
    case 'failed':
      return revert(m, progress.symptom ? blame(intent, progress.symptom, m.now) : intent, progress.reason)
  }
}

// A device can lose its voters for months while it holds one of the group's permits. A plan with `coordination: local`
// must still reach it, so the device returns to service and abandons the permit.

const canAbandon = ({ strategy }: ReplacementState, { token }: Intent): boolean =>
  strategy.isInterruptible && !isLocalToken(token)

const isSuperseded = (m: ReplacementState, intent: Intent): boolean =>
  canAbandon(m, intent) && m.ledger.hasLocalRollout()

/** Whether the layer holds a permit that it could abandon, and waits for voters that have not answered. */
export function awaitsVoters(m: ReplacementState): boolean {
  const { stage, failures } = m
  if (stage.at !== 'resuming' && stage.at !== 'rereading' && stage.at !== 'releasing') return false
  return canAbandon(m, stage.intent) && (stage.at === 'resuming' || failures > 0)
}

function resumeWithoutVoters(m: ReplacementState, intent: Intent): Next {
  if (intent.act === 'release') return { at: 'releasing', intent }
  return m.strategy.progress(m, intent) === undefined ? { at: 'undraining', intent, reason: SUPERSEDED } : undefined
}

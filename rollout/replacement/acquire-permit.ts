import { type Digest, INSTALLED_SYSTEM, type Millis, millis } from '../../protocol/index.ts'
import { capabilitiesOfLedger } from '../ledger/formats.ts'
import { gossipSpacingMs } from '../ledger/paxos/gossip-pacing.ts'
import { activePhase, countSettled, isForward } from '../ledger/rules/stages.ts'
import type { AppState, Permit, Refusal } from '../ledger/state/value.ts'
import { strikesAgainst } from './cut-off.ts'
import { FAR } from './gates.ts'
import { backoff, becomeIdle, type ReplacementState, save, setStatus } from './state.ts'
import { isEmpty, reasonToGiveUp } from './system.ts'
import { type Move, nextMove, type ReplacementTarget } from './target.ts'
import type { HostCondition, ReplaceIntent } from './types.ts'

// The steps that a node takes before it holds a permit. They disrupt nothing, so any step can be abandoned if the
// target changes.

/**
 * Delays that stagger permit requests. Nodes queue in the order in which the plan lists them.
 * - Nodes that can expect a free permit ask at intervals of `apart` ms.
 * - Nodes further back wait `each` ms per position.
 * - Nodes far back wait at least `OUT_OF_TURN_MS`, and together send one request per `OUT_OF_TURN_SPACING_MS`.
 *
 * A node's wait restarts when the queue advances, so requests arrive no faster than the voters handle them.
 */
const STAGGER_MS = { jitter: 30, apart: 20, each: 300 }
/** How many nodes at the front of the queue request a permit immediately, if the voters cannot batch requests. */
const QUEUE_FRONT = 4
const OUT_OF_TURN_MS = 2_000
const OUT_OF_TURN_SPACING_MS = 250
/**
 * A node delays its fetch by this fraction of `minHealthy` for every `maxUnavailable` nodes ahead of it, up to a
 * minute. The first nodes then get their image and permits before the whole group competes for the seeders.
 */
const HEAD_START = 1 / 4
const MAX_HEAD_START_MS = 60_000
/** How often a first install rechecks the layers that its image requires. */
const RECHECK_MS = 5_000

// Passes `nextMove` only the fields it needs, because spreading the whole state on every ledger update is slow.
export const moveOf = (m: ReplacementState, now: Millis, value: AppState): Move =>
  nextMove({
    now: m.dateOf(now),
    value,
    node: m.node,
    seat: m.seat,
    host: m.host,
    removable: m.removable,
    current: m.current,
    newestPlan: m.newestPlan,
    plans: m.plans,
    mark: m.mark,
    consent: m.consent,
    surges: m.surges,
    hasFallback: m.hasFallback,
    failing: m.health.state === 'failing',
  })

/**
 * Starts or updates the work that the ledger asks of this node. Do not call while an operation is in progress under a
 * permit.
 */
export function reconcile(m: ReplacementState, now: Millis): void {
  // A first install runs without a permit. Do not interrupt it once it is starting its image, because from then on a
  // change of image needs one.
  if (m.ledger === null || (m.stage.at === 'installing' && m.stage.flips === true)) return
  if (m.stage.at === 'removing' && m.stage.stops) return
  if (m.isOnTrial) {
    becomeIdle(m)
    return setStatus(
      m,
      'verifying',
      'the host is on a trial boot of a new OS image but has no permit to update; it will reboot into the previous OS when the trial times out',
    )
  }
  const move = moveOf(m, now, m.ledger)
  switch (move.type) {
    case 'nothing':
      becomeIdle(m)
      setStatus(m, isEmpty(m) ? 'empty' : 'running', move.reason)
      return
    case 'already':
      return reportAlready(m, now, m.ledger, move.image)
    case 'remove':
      if (m.stage.at !== 'removing') confirmRemoval(m, now)
      return
    case 'install':
      if (m.surges) {
        becomeIdle(m)
        setStatus(m, 'empty', 'cannot tell which image this host runs; the next rollout will replace the host')
        return
      }
      if (m.stage.at === 'installing' && m.stage.image === move.image) return
      m.stage = { at: 'installing', image: move.image, again: null }
      m.effects.push({ type: 'stage', image: move.image, plan: planToInstall(m, move.image) })
      setStatus(m, 'fetching', "no image is installed; fetching the group's current image")
      return
    case 'replace': {
      const { wanted } = move
      if (wanted.surge && !m.surges && wanted.kind !== 'renew') {
        becomeIdle(m)
        setStatus(
          m,
          'running',
          `the plan for ${wanted.version} uses the surge strategy, which this layer's driver does not support`,
        )
        return
      }
      const givenUp = reasonToGiveUp(m, wanted)
      if (givenUp !== undefined) {
        becomeIdle(m)
        return setStatus(m, 'failed', givenUp)
      }
      if (
        (m.stage.at === 'staging' || m.stage.at === 'readying' || m.stage.at === 'asking') &&
        isSameChange(m.stage.wanted, wanted)
      ) {
        // Nodes delay their permit requests according to their place in the queue. When this node moves up, recompute
        // its delay only if it is near the front but was not yet among the nodes that may ask immediately.
        const restarts =
          wanted.before < m.stage.wanted.before && wanted.behind < FAR && placesLate(m, m.stage.wanted) > 0
        const again = restarts ? null : m.stage.again
        m.stage = { ...m.stage, wanted }
        if (m.stage.at !== 'asking') return
        m.stage = { ...m.stage, again }
        schedulePermitRequest(m, now, wanted)
        return
      }
      m.failures = 0
      const headStart = headStartOfOthers(m, m.ledger, wanted)
      m.stage = { at: 'staging', wanted, again: millis(now + headStart) }
      if (headStart > 0)
        setStatus(
          m,
          isEmpty(m) ? 'empty' : 'running',
          `waiting to fetch ${wanted.version}: nodes earlier in the rollout fetch it first`,
        )
      else stage(m, wanted)
    }
  }
}

/**
 * Reports that the node already runs the target. If the program is not healthy yet, first waits for it to become
 * healthy, up to the plan's deadline.
 */
function reportAlready(m: ReplacementState, now: Millis, value: AppState, image: Digest): void {
  const { id, body } = m.plan!
  if (m.health.state === 'passing' || !isForward(activePhase(value))) becomeIdle(m)
  else if (m.stage.at !== 'awaiting-health' || m.stage.plan !== id)
    m.stage = { at: 'awaiting-health', plan: id, again: millis(now + body.deadline) }
  if (m.stage.at === 'awaiting-health' && m.stage.again !== null)
    return setStatus(m, 'running', `already running the target image; waiting for it to be healthy: ${m.health.reason}`)
  m.effects.push({ type: 'already', generation: value.generation, image })
  if (m.current !== null) setStatus(m, isEmpty(m) ? 'empty' : 'running', 'already running the target image')
}

/** Rereads the ledger before an app is stopped, since the cached value may be stale. remove.ts handles the reply. */
export function confirmRemoval(m: ReplacementState, now: Millis): void {
  m.stage = { at: 'removing', since: now, stops: false, again: null }
  m.effects.push({ type: 'reread', asked: now })
}

/** Returns the id of the latest plan that rolled out this image, if the ledger's history has one. */
export const planToInstall = ({ ledger }: ReplacementState, image: Digest): Digest | null =>
  ledger?.history.findLast(past => past.image === image)?.plan ?? null

function headStartOfOthers(
  { plan, seat }: ReplacementState,
  value: AppState,
  { kind, converges, failing, minHealthy }: ReplacementTarget,
): number {
  if (plan === undefined || kind !== 'replace' || converges || failing || value.local) return 0
  const { roster, maxUnavailable } = plan.body
  const settled = countSettled(value)
  const before = Math.max(0, roster.indexOf(seat) - settled.ok - settled.failed)
  return Math.min(MAX_HEAD_START_MS, Math.floor(before / maxUnavailable) * minHealthy * HEAD_START)
}

/** Requests that the image be fetched, verified and unpacked. */
export function stage(m: ReplacementState, wanted: ReplacementTarget): void {
  m.stage = { at: 'staging', wanted, again: null }
  m.effects.push({ type: 'stage', image: wanted.image, plan: wanted.plan })
  setStatus(
    m,
    'fetching',
    wanted.image === INSTALLED_SYSTEM ? `preparing ${wanted.version}` : `fetching ${wanted.version} and unpacking it`,
  )
}

/**
 * Starts the first image of an empty layer, which needs no permit. Waits until the host's other layers meet the image's
 * requirements.
 */
export function install(m: ReplacementState, now: Millis, image: Digest): void {
  const missing = unmetRequirement(m)
  if (missing === undefined) {
    m.stage = { at: 'installing', image, again: null, flips: true }
    m.effects.push({ type: 'flip', image, actBy: null })
    return
  }
  m.stage = { at: 'installing', image, again: millis(now + RECHECK_MS) }
  setStatus(m, 'staged', missing)
}

/** Describes the first requirement of the staged image that the host's other layers do not meet. */
function unmetRequirement({ conditions, beside }: ReplacementState): string | undefined {
  for (const [layer, image] of Object.entries(conditions.requires)) {
    const runs = beside[layer]
    if (runs !== image)
      return `waiting for layer ${layer} to run ${image.slice(0, 12)}, which the new image requires; ${runs === undefined ? 'this host has no such layer' : `it runs ${runs?.slice(0, 12) ?? 'nothing'}`}`
  }
  return undefined
}

const outOfTurn = ({ plan, random }: ReplacementState): number =>
  OUT_OF_TURN_MS + random.int(OUT_OF_TURN_SPACING_MS * (plan?.body.roster.length ?? 1))

const isBatched = ({ value }: ReplacementState): boolean => capabilitiesOfLedger(value).batches

/** Returns how many queue positions this node is behind the nodes that may ask for a permit immediately. */
const placesLate = (m: ReplacementState, { before, behind }: ReplacementTarget): number =>
  isBatched(m) ? behind : Math.max(behind, before - QUEUE_FRONT)

function staggerOf(m: ReplacementState, wanted: ReplacementTarget): number {
  const late = placesLate(m, wanted)
  if (late === 0) return Math.min(OUT_OF_TURN_MS, STAGGER_MS.apart * wanted.before)
  // Wait one interval between the voters' gossiped ledger updates. Nodes ahead in the queue may have taken the free
  // permits since the last update.
  const unannounced = isBatched(m) ? gossipSpacingMs(m.value!.permits.length + wanted.before) : 0
  return Math.max(Math.min(OUT_OF_TURN_MS, STAGGER_MS.each * late), unannounced + STAGGER_MS.each)
}

/** Returns a time shortly after a maintenance window opens, with jitter because it opens for all nodes at once. */
const soonAfter = (m: ReplacementState, now: Millis, opens: Millis): Millis =>
  millis(now + opens - m.dateOf(now) + m.random.int(OUT_OF_TURN_MS))

/** Schedules a permit request for when it is likely to succeed, so that waiting nodes do not flood the voters. */
export function schedulePermitRequest(m: ReplacementState, now: Millis, wanted: ReplacementTarget): void {
  if (m.stage.at !== 'asking' || m.stage.asked !== null) return
  const missing = wanted.kind === 'replace' ? unmetRequirement(m) : undefined
  if (missing !== undefined) {
    m.stage = { ...m.stage, again: null }
    setStatus(m, 'waiting', missing)
    return
  }
  if (!wanted.open) {
    m.stage = { ...m.stage, again: wanted.opens === null ? null : soonAfter(m, now, wanted.opens) }
    setStatus(m, 'waiting', wanted.waitingFor)
    return
  }
  // Do not retry while the rollout is paused. This host's failures may have stalled it, and a new attempt would
  // automatically resume a stalled rollout.
  const isPaused = m.ledger?.phase === 'paused'
  if (
    m.setback?.plan === wanted.plan &&
    (now < m.setback.until || isPaused) &&
    (m.setback.step === 'drain' || (wanted.converges && m.setback.image === wanted.image))
  ) {
    const { step, times, until, reason } = m.setback
    m.stage = { ...m.stage, again: isPaused ? null : until }
    const what = `${step === 'drain' ? 'drain hook' : wanted.version} failed${times === 1 ? '' : ` ${times} times`}`
    const when = isPaused ? 'when the rollout is resumed' : `at ${new Date(until).toISOString()}`
    setStatus(m, 'waiting', `${what}; retrying ${when}: ${reason}`)
    return
  }
  const wait = wanted.behind >= FAR ? outOfTurn(m) : staggerOf(m, wanted) + m.random.int(STAGGER_MS.jitter + 1)
  // Add a random delay if this node is catching up outside a rollout. Such nodes have no queue order, so they might all
  // request a permit at once.
  const spread = wanted.converges ? m.random.int(STAGGER_MS.apart * (m.plan?.body.roster.length ?? 0) + 1) : 0
  const at = millis(now + wait + spread)
  if (m.stage.again === null || (wanted.behind < FAR && at < m.stage.again)) m.stage = { ...m.stage, again: at }
  setStatus(m, 'waiting', wanted.waitingFor)
}

/** Handles a refused request: backs off, or reconciles at once if the ledger has changed since the request. */
export function onPermitRefused(
  m: ReplacementState,
  now: Millis,
  refusal: 'no-quorum' | Refusal,
  reason: string,
): void {
  if (m.stage.at !== 'asking') return
  const moved = m.ledger !== null && m.stage.asked !== null && m.ledger.version > m.stage.asked
  // Spread out the retries of nodes whose turn is far off. They may all keep asking for a permit that only looks free:
  // failed members count against the disruption budget, but do not show in the ledger.
  const isFar = m.stage.wanted.behind >= FAR
  const again =
    refusal === 'no-quorum' ? backoff(m, now) : millis(now + (isFar ? outOfTurn(m) : 1_000 + m.random.int(2_000)))
  m.stage = { ...m.stage, asked: null, again }
  setStatus(m, 'waiting', reason)
  if (moved) reconcile(m, now)
}

/** Sends the scheduled permit request, if the node still needs the same update and can still expect a permit. */
export function requestPermit(m: ReplacementState, now: Millis): void {
  if (m.stage.at !== 'asking' || m.ledger === null) return
  m.stage = { ...m.stage, again: null }
  if (m.isLeaving || m.isAsking) return
  const move = moveOf(m, now, m.ledger)
  if (move.type !== 'replace' || !move.wanted.open || !isSameChange(move.wanted, m.stage.wanted))
    return reconcile(m, now)
  const { wanted } = move
  m.stage = { ...m.stage, wanted, asked: m.ledger.version }
  m.isAsking = true
  m.effects.push({ type: 'ask-permit', converges: wanted.converges, failing: wanted.failing })
}

const isSameChange = (a: ReplacementTarget, b: ReplacementTarget): boolean => a.plan === b.plan && a.image === b.image

export function askReady(m: ReplacementState, wanted: ReplacementTarget): void {
  m.stage = { at: 'readying', wanted, again: null }
  m.effects.push({ type: 'ask-ready', image: wanted.image })
  setStatus(m, 'staged', 'running the ready hook')
}

export function intentFor(
  m: ReplacementState,
  permit: Permit,
  wanted: ReplacementTarget,
  before: HostCondition | undefined,
): ReplaceIntent {
  const kind = wanted.converges ? wanted.kind : permit.kind
  return {
    act: 'replace',
    plan: wanted.plan,
    token: permit.token,
    kind,
    from: m.current,
    to: wanted.image,
    minHealthy: wanted.minHealthy,
    deadline: wanted.deadline,
    failure: null,
    ...strikesAgainst(m, permit.token, wanted.plan, wanted.image),
    ...(before === undefined ? {} : { before }),
    ...(m.mark?.reconfigures === true && kind === 'replace' && m.current === wanted.image
      ? { reconfigures: true }
      : {}),
    ...(wanted.converges ? { converges: true } : {}),
    ...(wanted.passing ? { passing: true } : {}),
    ...(m.conditions.reversible || kind !== 'replace' ? {} : { oneWay: true }),
  }
}

/**
 * Records the update and its permit on disk before anything goes out of service, so that a restarted daemon can
 * continue the update.
 */
export function bind(m: ReplacementState, intent: ReplaceIntent): void {
  m.failures = 0
  m.flipFailures = 0
  m.stage = { at: 'binding', intent }
  save(m, intent)
  setStatus(m, 'waiting', `holds permit ${intent.token}`)
}

import { backoffMs, type Millis, millis } from '../../protocol/index.ts'
import { capabilitiesOfLedger } from '../ledger/formats.ts'
import { gossipSpacingMs } from '../ledger/paxos/gossip-pacing.ts'
import { countSettled } from '../ledger/rules/stages.ts'
import { FAR } from './gates.ts'
import { backoff, type ReplacementState, type Setback, type StageAt, setStatus } from './state.ts'
import type { ReplacementTarget } from './target.ts'
import { unmetRequirement } from './update.ts'

// Decides when a layer fetches its image and asks for a permit, so that waiting hosts do not flood seeders and voters.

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
/**
 * Backoff after a failed drain, and after a failed update outside a rollout (`converge`). Both are long because each
 * attempt restarts the service. The drain backoff soon exceeds the progress deadline, so the rollout pauses and reports
 * the problem.
 */
const SETBACK_MS = { drain: 30_000, converge: 10 * 60_000, factor: 4, last: 6 * 3_600_000 }

/** Returns how many milliseconds to wait before fetching. */
export function headStartOfOthers({ ledger }: ReplacementState, wanted: ReplacementTarget): number {
  const { app, plan, rosterId } = ledger
  if (plan === undefined || wanted.kind !== 'replace' || wanted.converges || wanted.failing || app!.local) return 0
  const { roster, maxUnavailable } = plan.body
  const settled = countSettled(app!)
  const before = Math.max(0, roster.indexOf(rosterId) - settled.ok - settled.failed)
  return Math.min(MAX_HEAD_START_MS, Math.floor(before / maxUnavailable) * wanted.minHealthy * HEAD_START)
}

const outOfTurn = ({ ledger, random }: ReplacementState): number =>
  OUT_OF_TURN_MS + random.int(OUT_OF_TURN_SPACING_MS * (ledger.plan?.body.roster.length ?? 1))

const isBatched = ({ ledger }: ReplacementState): boolean => capabilitiesOfLedger(ledger.value).batches

/** Returns how many queue positions this node is behind the nodes that may ask for a permit immediately. */
const placesLate = (m: ReplacementState, { before, behind }: ReplacementTarget): number =>
  isBatched(m) ? behind : Math.max(behind, before - QUEUE_FRONT)

/** Whether the node's wait begins again: it has moved up near the front, and could not ask immediately before. */
export const hasMovedUp = (m: ReplacementState, from: ReplacementTarget, to: ReplacementTarget): boolean =>
  to.before < from.before && to.behind < FAR && placesLate(m, from) > 0

function staggerOf(m: ReplacementState, wanted: ReplacementTarget): number {
  const late = placesLate(m, wanted)
  if (late === 0) return Math.min(OUT_OF_TURN_MS, STAGGER_MS.apart * wanted.before)
  // Wait one interval between the voters' gossiped ledger updates. Nodes ahead in the queue may have taken the free
  // permits since the last update.
  const unannounced = isBatched(m) ? gossipSpacingMs(m.ledger.value!.permits.length + wanted.before) : 0
  return Math.max(Math.min(OUT_OF_TURN_MS, STAGGER_MS.each * late), unannounced + STAGGER_MS.each)
}

/** Schedules a permit request for when it is likely to succeed, unless one is pending. */
export function scheduleRequest(m: ReplacementState, { wanted, asked }: StageAt<'asking'>): undefined {
  if (asked !== null) return
  const { at, reason } = nextRequest(m, wanted)
  m.again = at
  setStatus(m, 'waiting', reason)
}

function nextRequest(m: ReplacementState, wanted: ReplacementTarget): { at: Millis | null; reason: string } {
  const { now, ledger, setback, random } = m
  const { opens, converges, waitingFor: reason } = wanted
  const missing = wanted.kind === 'replace' ? unmetRequirement(m) : undefined
  if (missing !== undefined) return { at: null, reason: missing }
  // A maintenance window opens for all nodes at once, hence the jitter.
  if (!wanted.open)
    return { at: opens === null ? null : millis(now + opens - m.dateOf(now) + random.int(OUT_OF_TURN_MS)), reason }
  // Do not retry while the rollout is paused. This host's failures may have stalled it, and a new attempt would
  // automatically resume a stalled rollout.
  const isPaused = ledger.app?.phase === 'paused'
  if (
    setback?.plan === wanted.plan &&
    (now < setback.until || isPaused) &&
    (setback.step === 'drain' || (converges && setback.image === wanted.image))
  ) {
    const { step, times, until } = setback
    const what = `${step === 'drain' ? 'drain hook' : wanted.version} failed${times === 1 ? '' : ` ${times} times`}`
    const when = isPaused ? 'when the rollout is resumed' : `at ${new Date(until).toISOString()}`
    return { at: isPaused ? null : until, reason: `${what}; retrying ${when}: ${setback.reason}` }
  }
  const wait = wanted.behind >= FAR ? outOfTurn(m) : staggerOf(m, wanted) + random.int(STAGGER_MS.jitter + 1)
  // Nodes that catch up outside a rollout have no queue order, so they might all ask at once.
  const spread = converges ? random.int(STAGGER_MS.apart * (ledger.plan?.body.roster.length ?? 0) + 1) : 0
  const at = millis(now + wait + spread)
  return { at: m.again === null || (wanted.behind < FAR && at < m.again) ? at : m.again, reason }
}

/** Returns when to repeat a request that was not granted. */
export function afterRefusal(m: ReplacementState, wanted: ReplacementTarget, isRefused: boolean): Millis {
  if (!isRefused) return backoff(m)
  // Nodes far back may all keep asking for a permit that only looks free: failed members count against the budget, but
  // do not show in the ledger.
  return millis(m.now + (wanted.behind >= FAR ? outOfTurn(m) : 1_000 + m.random.int(2_000)))
}

export function noteSetback(m: ReplacementState, failure: Omit<Setback, 'times' | 'until'>): void {
  const times = m.setback?.plan === failure.plan && m.setback.step === failure.step ? m.setback.times + 1 : 1
  const wait = backoffMs({ ...SETBACK_MS, first: SETBACK_MS[failure.step] }, times - 1)
  m.setback = { ...failure, times, until: millis(m.now + wait) }
}

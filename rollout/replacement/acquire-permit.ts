import { type Digest, type Millis, millis } from '../../protocol/index.ts'
import { countSettled } from '../ledger/stages.ts'
import type { LedgerValue, Permit, Refusal } from '../ledger/value.ts'
import { backoff, rest, type Self, save, say } from './state.ts'
import { FAR, type Move, next, type Wanted } from './target.ts'
import type { ReplaceIntent } from './types.ts'

// The way to a permit: nothing is held, nobody is disturbed, and everything may be dropped when the ledger wants something else.

/**
 * Those who are next ask one right after the other, since proposals that meet outbid each other. Whoever comes later, or has no place yet, asks when
 * those before it have not gone meanwhile; whoever is far behind, after `OUT_OF_TURN`, and of all those together one every `OUT_OF_TURN_APART`. Each
 * wait begins anew when the line moves on, so that it sets its own pace: as many as the voters can serve. Milliseconds.
 */
const TURN = { jitter: 30, apart: 20, each: 300 }
/** How many are next. */
const NEXT = 4
const OUT_OF_TURN = 2_000
const OUT_OF_TURN_APART = 250
/**
 * Who cannot go before so many others have been healthy for `minHealthy` begins to fetch after this part of that time, and a minute after the first at the latest: then these have the
 * image, the processors of those that serve it, and their permits, before a whole group wants them.
 */
const HEAD_START = 1 / 4
const LONGEST_HEAD_START = 60_000
/** How often an installation looks whether the other layers are there. */
const LOOK_AGAIN = 5_000

// Field by field: every waiting node looks whenever it hears of the ledger, and to spread all of itself took longer than to decide.
const moveOf = ({ node, seat, layer, current, plan, mark, consent }: Self, now: Millis, value: LedgerValue): Move =>
  next({ now, node, seat, layer, current, value, plan, mark, consent })

/** Looks at the ledger and takes up what it wants of this node; only while nothing is bound. */
export function orient(m: Self, now: Millis): void {
  if (m.ledger === null) return
  const move = moveOf(m, now, m.ledger)
  switch (move.type) {
    case 'nothing':
      rest(m)
      say(m, m.current === null ? 'empty' : 'running', move.reason)
      return
    case 'already':
      rest(m)
      m.effects.push({ type: 'already', generation: m.ledger.generation, image: m.current! })
      say(m, 'running', 'it runs the wanted image already')
      return
    case 'install':
      if (m.surges) {
        rest(m)
        say(m, 'empty', 'nobody has said what this host was made from; the next plan replaces it')
        return
      }
      if (m.stage.at === 'installing' && m.stage.image === move.image) return
      m.stage = { at: 'installing', image: move.image, again: null }
      m.effects.push({ type: 'stage', image: move.image })
      say(m, 'fetching', 'its slot is empty: it takes the image that its group runs')
      return
    case 'replace': {
      const { wanted } = move
      if (m.plan?.body.strategy === 'surge' && !m.surges && wanted.kind !== 'renew') {
        rest(m)
        say(
          m,
          'running',
          `plan ${m.ledger.generation} makes new hosts before the old ones go, which this layer's driver cannot`,
        )
        return
      }
      if (
        (m.stage.at === 'staging' || m.stage.at === 'readying' || m.stage.at === 'asking') &&
        m.stage.wanted.image === wanted.image &&
        m.stage.wanted.plan === wanted.plan
      ) {
        // While the line moves on, those at its end wait for it to reach them.
        const again = wanted.before < m.stage.wanted.before && wanted.behind < FAR ? null : m.stage.again
        m.stage = { ...m.stage, wanted }
        if (m.stage.at !== 'asking') return
        m.stage = { ...m.stage, again }
        consider(m, now, wanted)
        return
      }
      m.failures = 0
      const headStart = headStartOfOthers(m, m.ledger, wanted)
      m.stage = { at: 'staging', wanted, again: millis(now + headStart) }
      if (headStart > 0)
        say(m, m.current === null ? 'empty' : 'running', `${wanted.version} is fetched first by those that go first`)
      else stage(m, wanted)
    }
  }
}

function headStartOfOthers({ plan, seat }: Self, value: LedgerValue, { kind, minHealthy }: Wanted): number {
  if (plan === undefined || kind !== 'replace' || value.local) return 0
  const { roster, maxUnavailable } = plan.body
  const settled = countSettled(value)
  const before = Math.max(0, roster.indexOf(seat) - settled.ok - settled.failed)
  return Math.min(LONGEST_HEAD_START, Math.floor(before / maxUnavailable) * minHealthy * HEAD_START)
}

/** Has the image fetched, verified and unpacked. */
export function stage(m: Self, wanted: Wanted): void {
  m.stage = { at: 'staging', wanted, again: null }
  m.effects.push({ type: 'stage', image: wanted.image })
  say(m, 'fetching', `fetching ${wanted.version} from peers`)
}

/** An empty slot is filled without a permit, once the other layers are what the image requires. */
export function install(m: Self, now: Millis, image: Digest): void {
  const missing = lacking(m)
  if (missing === undefined) {
    m.effects.push({ type: 'flip', image, actBy: null })
    return
  }
  m.stage = { at: 'installing', image, again: millis(now + LOOK_AGAIN) }
  say(m, 'staged', missing)
}

/** What of the host's other layers the staged image requires and does not find, in a sentence. */
function lacking({ conditions, beside }: Self): string | undefined {
  for (const [layer, image] of Object.entries(conditions.requires)) {
    const runs = beside[layer]
    if (runs !== image)
      return `waiting for layer ${layer} to run ${image.slice(0, 12)}, which the new image requires; ${runs === undefined ? 'this host has no such layer' : `it runs ${runs?.slice(0, 12) ?? 'nothing'}`}`
  }
  return undefined
}

const outOfTurn = ({ plan, random }: Self): number =>
  OUT_OF_TURN + random.int(OUT_OF_TURN_APART * (plan?.body.roster.length ?? 1))

/** A window opens for all at once: they come one after another. */
const soonAfter = (m: Self, opens: Millis): Millis => millis(opens + m.random.int(OUT_OF_TURN))

/** Asks for a permit when there may be one, so that a thousand waiting nodes do not all write to the register. */
export function consider(m: Self, now: Millis, wanted: Wanted): void {
  if (m.stage.at !== 'asking' || m.stage.asked !== null) return
  const missing = wanted.kind === 'replace' ? lacking(m) : undefined
  if (missing !== undefined) {
    m.stage = { ...m.stage, again: null }
    say(m, 'waiting', missing)
    return
  }
  if (!wanted.open) {
    m.stage = { ...m.stage, again: wanted.opens === null ? null : soonAfter(m, wanted.opens) }
    say(m, 'waiting', wanted.waitingFor)
    return
  }
  if (m.undrainable?.plan === wanted.plan && now < m.undrainable.until) {
    const { times, until, reason } = m.undrainable
    m.stage = { ...m.stage, again: until }
    const often = times === 1 ? '' : ` ${times} times`
    say(m, 'waiting', `its drain hook failed${often}, and is run again at ${new Date(until).toISOString()}: ${reason}`)
    return
  }
  const late = Math.max(wanted.behind, wanted.before - NEXT)
  const wait =
    wanted.behind >= FAR
      ? outOfTurn(m)
      : (late > 0 ? Math.min(OUT_OF_TURN, TURN.each * late) : TURN.apart * wanted.before) +
        m.random.int(TURN.jitter + 1)
  const at = millis(now + wait)
  if (m.stage.again === null || (wanted.behind < FAR && at < m.stage.again)) m.stage = { ...m.stage, again: at }
  say(m, 'waiting', wanted.waitingFor)
}

/** The ledger has not granted it: it waits a while, or for its turn where the ledger has moved on since the question. */
export function refused(m: Self, now: Millis, refusal: 'no-quorum' | Refusal, reason: string): void {
  if (m.stage.at !== 'asking') return
  const moved = m.ledger !== null && m.stage.asked !== null && m.ledger.version > m.stage.asked
  // Members that are down take up places too, which the ledger does not show: those at the end of the line are not to find that out all at once.
  const isFar = m.stage.wanted.behind >= FAR
  const again =
    refusal === 'no-quorum' ? backoff(m, now) : millis(now + (isFar ? outOfTurn(m) : 1_000 + m.random.int(2_000)))
  m.stage = { ...m.stage, asked: null, again }
  say(m, 'waiting', reason)
  if (moved) orient(m, now)
}

/** Its wait is over: what was known when it began may not be so any more. */
export function ask(m: Self, now: Millis): void {
  if (m.stage.at !== 'asking' || m.ledger === null) return
  m.stage = { ...m.stage, again: null }
  const move = moveOf(m, now, m.ledger)
  if (move.type !== 'replace' || !move.wanted.open || move.wanted.plan !== m.stage.wanted.plan) return orient(m, now)
  m.stage = { ...m.stage, asked: m.ledger.version }
  m.effects.push({ type: 'ask-permit', renew: move.wanted.kind === 'renew' })
}

export function askReady(m: Self, wanted: Wanted): void {
  m.stage = { at: 'readying', wanted, again: null }
  m.effects.push({ type: 'ask-ready', image: wanted.image })
  say(m, 'staged', 'asking the ready hook')
}

export function bind(m: Self, permit: Permit, wanted: Wanted): void {
  m.failures = 0
  m.flipFailures = 0
  const intent: ReplaceIntent = {
    act: 'replace',
    plan: wanted.plan,
    token: permit.token,
    kind: permit.kind,
    from: m.current,
    to: wanted.image,
    minHealthy: wanted.minHealthy,
    deadline: wanted.deadline,
    failure: null,
    ...(m.mark?.reconfigures === true && permit.kind === 'replace' && m.current === wanted.image
      ? { reconfigures: true }
      : {}),
    ...(wanted.passing ? { passing: true } : {}),
    ...(m.conditions.reversible || permit.kind !== 'replace' ? {} : { oneWay: true }),
  }
  m.stage = { at: 'binding', intent }
  save(m, intent)
  say(m, 'waiting', `holds permit ${permit.token}`)
}

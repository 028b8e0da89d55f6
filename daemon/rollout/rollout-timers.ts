import type { Logger } from 'pino'
import { type Digest, type Millis, millis, type Plan, type Random, type Statement } from '../../protocol/index.ts'
import { type Action, awaited, isOver, type LedgerValue, soakOf, stalled } from '../../rollout/index.ts'
import type { MemberLookup } from '../cluster/members/lookup.ts'
import type { Groups } from '../ledger/cache.ts'

/** The longest that one timer sleeps: longer ones overflow. */
const LOOK_AGAIN = 60 * 60_000
/** How often a rollout is looked at that has stood still for long and is not to be paused for that: its window is closed, or there is no quorum. */
const STILL_EVERY = 30_000
/** Hosts that are named when a rollout stands still. */
const NAMED = 3
/** Nodes of a group do not all end its soak or pause it in the same moment: over so long for each of them, they take it in turn who is first. */
const SPREAD_PER_NODE = 20

/** What a rollout needs that is nobody's own business: whoever sees first that it is time writes it, and the others see that it was written. */
export interface Upkeep {
  observe(value: LedgerValue, plan: Statement<Plan> | undefined): void
  stop(): void
}

/**
 * The soak that the ledger is in, and when it ends here; and when the ledger moved last, and when that was news here. `ends` and `since` are on the clock
 * that nobody sets: each host writes by its own wall clock, and by that of another a soak may be over before it began, or last for a year.
 */
interface Soak {
  readonly until: Millis
  readonly ends: number
}
interface Move {
  readonly at: Millis
  readonly since: number
  /** The time at `since`. */
  readonly from: Millis
}

export function createUpkeep(init: {
  readonly groups: Pick<Groups, 'propose'>
  readonly members: Pick<MemberLookup, 'find'>
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}): Upkeep {
  const { groups, members, now, random, log } = init
  const stopping = new AbortController()
  let timer: NodeJS.Timeout | undefined
  let last: { readonly value: LedgerValue; readonly plan: Digest } | undefined
  let soak: Soak | undefined
  let move: Move | undefined
  let proposing = false

  const propose = async (group: string, action: Action): Promise<void> => {
    if (proposing) return
    proposing = true
    await groups
      .propose(group, action, stopping.signal)
      .catch(error => log.debug({ group, err: error, action: action.type }, 'the upkeep of a rollout has to wait'))
    proposing = false
  }

  /**
   * The wall clock counts once, for what this daemon finds when it starts: where all are switched off at night, a soak is not to begin again each
   * morning, nor a rollout to be paused because nobody was there.
   */
  const note = (value: LedgerValue, plan: Plan): { soak: Soak; move: Move } => {
    const { soakUntil, progressAt } = value
    const at = performance.now()
    const whole = soakOf(value, plan)
    const left = soak === undefined ? Math.min(Math.max(soakUntil - now(), 0), whole) : whole
    if (soak?.until !== soakUntil) soak = { until: soakUntil, ends: at + left }
    // Whether a window is open has to be asked of some clock: the one of this host, or whoever wrote it if that one is ahead.
    if (move?.at !== progressAt) move = { at: progressAt, since: at, from: millis(Math.max(progressAt, now())) }
    return { soak, move }
  }

  /** Ends a soak when its time has come, and tries again until there is news of the ledger: there may be no quorum just then. */
  const endSoak = (value: LedgerValue, nodes: number, current: Soak): void => {
    const wait = Math.max(0, current.ends - performance.now()) + random.int(SPREAD_PER_NODE * nodes + 1)
    timer = setTimeout(
      () => {
        if (performance.now() < current.ends) return endSoak(value, nodes, current)
        // The time that was written, and none of this host: whoever was cut off ends no later soak with it.
        void propose(value.group, { type: 'soaked', now: current.until })
        timer = setTimeout(() => endSoak(value, nodes, current), STILL_EVERY)
      },
      Math.min(wait, LOOK_AGAIN),
    )
  }

  /** Who keeps it waiting: those who are not there first, as they may never come. */
  const waitingFor = (value: LedgerValue, plan: Plan): string => {
    const all = awaited(value, plan).map(node => ({
      name: node as string,
      status: 'not a member',
      ...members.find(node),
    }))
    const named = [...all.filter(({ status }) => status !== 'alive'), ...all.filter(({ status }) => status === 'alive')]
      .slice(0, NAMED)
      .map(({ name, status }) => `${name} (${status})`)
    if (all.length === 0) return ''
    return `, and it waits for ${named.join(', ')}${all.length > NAMED ? ` and ${all.length - NAMED} more` : ''}`
  }

  /** Looks when nothing has moved for too long: news of the ledger would not come, as nothing moves. */
  const awaitStall = (value: LedgerValue, plan: Plan, current: Move): void => {
    if (isOver(value.phase) || value.phase === 'paused' || value.phase === 'soaking') return
    const still = (): number => performance.now() - current.since
    const patience = plan.deadline + plan.progressDeadline
    const left = patience - still()
    const wait = (left > 0 ? left : STILL_EVERY) + random.int(SPREAD_PER_NODE * plan.roster.length + 1)
    timer = setTimeout(
      () => {
        const at = millis(Math.ceil(current.from + still()))
        const reason = still() < patience ? undefined : stalled(value, plan, at)
        if (reason !== undefined)
          void propose(value.group, {
            type: 'stall',
            reason: `${reason}${waitingFor(value, plan)}`,
            now: at,
          })
        awaitStall(value, plan, current)
      },
      Math.min(wait, LOOK_AGAIN),
    )
  }

  return {
    observe(value, plan) {
      // It is told again and again, and the timer that runs is to end.
      if (last?.value === value && last.plan === plan?.id) return
      clearTimeout(timer)
      if (plan === undefined || stopping.signal.aborted) return
      last = { value, plan: plan.id }
      const noted = note(value, plan.body)
      if (value.phase === 'soaking') endSoak(value, plan.body.roster.length, noted.soak)
      else awaitStall(value, plan.body, noted.move)
    },
    stop() {
      stopping.abort()
      clearTimeout(timer)
    },
  }
}

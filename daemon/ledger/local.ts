import type { Logger } from 'pino'
import type { Digest, Millis, NodeId, Plan, Random, Statement } from '../../protocol/index.ts'
import {
  type Action,
  type Course,
  inForce,
  isLocalToken,
  type LedgerValue,
  type LocalLedger,
  nextCourse,
  type Objection,
  partOf,
  refusalOf,
  refuse,
  type Situation,
} from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { Proposal } from './access.ts'
import type { Groups } from './cache.ts'
import type { OwnLedger } from './local-ledger.ts'
import type { Plans } from './plans.ts'

/** How long voters are waited for before this node goes on without them. Milliseconds. */
const PATIENCE = 5_000
/** How soon, and how often at the least, it looks for voters again while it has something to ask or to tell them. Milliseconds. */
const LOOK_AGAIN = { first: 5_000, last: 60_000 }

/** What a ledger says, with the plan that it names where that is known. */
export interface Ruling {
  readonly value: LedgerValue
  readonly plan: Statement<Plan> | undefined
}

/** The ledger that the layers of this host go by: that of its group, or, for plans that it carries out alone, its own. */
export interface HostLedger {
  propose(action: Action, signal: AbortSignal): Promise<Proposal>
  /** Of the ledger that has granted this permit; null: of the one in force. Null when too few voters answer. */
  read(token: number | null, signal: AbortSignal): Promise<LedgerValue | null>
  /** This host goes by its own. */
  isOwn(): boolean
}

/** Carries out plans that this node may carry out by itself (`coordination: local`), and keeps its own ledger in step with that of its group. */
export interface Local {
  readonly ledger: HostLedger
  /** What this host goes by; undefined while nothing is known. */
  ruling(): Ruling | undefined
  /** What its own ledger says, where that is in force. */
  own(): Ruling | undefined
  /** Whether this plan is one that this node is to carry out by itself. */
  isOurs(plan: Statement<Plan>): boolean
  /** Begins a plan with no word of the group's voters, because none can be reached. */
  begin(plan: Statement<Plan>): Promise<Proposal>
  /** Something of it may have changed: the plans, the group's ledger, its own, or what a layer is bound to. */
  look(): void
  /** Takes up what is on disk. */
  start(): Promise<void>
  stop(): void
}

export function createLocal(init: {
  readonly node: NodeId
  readonly group: () => string
  readonly groups: Pick<Groups, 'known' | 'propose' | 'read'>
  readonly plans: Plans
  readonly own: OwnLedger
  /** What policy and clock have against a plan. */
  readonly objection: (plan: Statement<Plan>) => Objection | undefined
  /** A layer of this host holds a permit: what that is for is finished first. */
  readonly bound: () => boolean
  /** What its own ledger says is known from now on. */
  readonly onLoaded: () => void
  readonly now: () => Millis
  /** By what everything is judged that this node does by itself. */
  readonly latest: () => Millis
  readonly random: Random
  readonly log: Logger
}): Local {
  const { node, groups, plans, own, now, latest, random, log } = init
  const stopping = new AbortController()
  const refused = new Set<Digest>()
  let timer: NodeJS.Timeout | undefined
  /** Before it has all plans that are on disk it would begin one that was followed by another. */
  let started = false
  let following = false
  let again = false
  let tries = 0

  const situation = (ledger: LocalLedger, group: LedgerValue | undefined, certain: boolean): Situation => ({
    node,
    own: ledger,
    group,
    certain,
    plans: plans.of(init.group()).filter(({ id }) => !refused.has(id)),
    now: latest(),
  })

  const ownRuling = (): Ruling | undefined => {
    const ledger = own.known()
    if (ledger === undefined) return undefined
    const group = groups.known(init.group())
    // Started anew it has heard of no ledger yet, and may know better all the same.
    if (group === undefined && isFollowed(ledger.value.generation)) return undefined
    const newest = group === undefined || group.plan === null ? undefined : plans.get(group.plan)
    if (inForce(ledger.value, group, newest?.body) === 'group') return undefined
    return { value: ledger.value, plan: ledger.plan === null ? undefined : partOf(ledger.plan, node) }
  }

  /** A later plan names this node that is carried out under permits of its group. */
  const isFollowed = (than: number): boolean =>
    plans
      .of(init.group())
      .some(({ body }) => body.generation > than && body.coordination !== 'local' && body.roster.includes(node))

  const begin = async (plan: Statement<Plan>): Promise<Proposal> => {
    const ledger = await own.load()
    const against =
      refusalOf(plan, situation(ledger, groups.known(init.group()), false)) ??
      (init.bound()
        ? refuse('turn', 'a layer of this host holds a permit: this plan follows when that has been given back')
        : undefined)
    const answer: Proposal =
      against === undefined
        ? await own.propose({ type: 'start', plan, now: latest() })
        : { type: 'refused', refusal: against, value: ledger.value }
    const { generation, group, version } = plan.body
    if (answer.type === 'committed')
      log.info({ group, generation, image: version }, `this node carries out plan ${generation} by itself`)
    return answer
  }

  /** One step that brings the two ledgers closer. True when it was taken. */
  const take = async (course: Course): Promise<boolean> => {
    switch (course.type) {
      case 'begin': {
        const against = init.objection(course.plan)
        const answer = against === undefined ? await begin(course.plan) : undefined
        if (answer?.type === 'committed') return true
        const reason = against?.reason ?? (answer?.type === 'refused' ? answer.refusal.reason : answer?.reason)
        // What only has to wait for something else is begun after that.
        const waits = answer?.type === 'no-quorum' || (answer?.type === 'refused' && answer.refusal.refused === 'turn')
        if (waits) return false
        refused.add(course.plan.id)
        log.warn({ event: 'plan-refused', plan: course.plan.id, reason }, `not carried out by itself: ${reason}`)
        return answer?.type === 'refused'
      }
      case 'announce': {
        const { plan } = course
        const started = await groups.propose(init.group(), { type: 'start', plan, now: now() }, stopping.signal)
        return started.type === 'committed'
      }
      case 'obey':
        return (await own.propose({ type: course.action, reason: course.reason, now: latest() })).type === 'committed'
      case 'report': {
        const action = { ...course.action, now: now() }
        return (await groups.propose(init.group(), action, stopping.signal)).type === 'committed'
      }
      default:
        return course satisfies never
    }
  }

  const follow = async (): Promise<void> => {
    const ledger = await own.load()
    const heard = groups.known(init.group())
    const wanted = nextCourse(situation(ledger, heard, true)) ?? nextCourse(situation(ledger, heard, false))
    // The group's voters have not heard of what was carried out here, or this node not of what they know.
    const ahead = ledger.plan !== null && (heard?.generation ?? 0) < ledger.value.generation
    const known = situation(ledger, heard, false)
    if (wanted === undefined && !ahead) {
      // Nobody tells when what it waits for stands still.
      if (known.plans.some(plan => refusalOf(plan, known)?.refused === 'turn')) lookLater()
      return
    }
    if (wanted?.type === 'begin' && init.bound()) return lookLater()
    const read = await groups.read(init.group(), timeLimit(PATIENCE, stopping.signal)).catch(() => null)
    if (stopping.signal.aborted) return
    const course = nextCourse(situation(await own.load(), read ?? groups.known(init.group()), read !== null))
    if (course !== undefined && (await take(course))) again = true
    else lookLater()
  }

  const lookLater = (): void => {
    const wait = Math.min(LOOK_AGAIN.last, LOOK_AGAIN.first * 2 ** Math.min(tries, 10))
    tries += 1
    clearTimeout(timer)
    if (!stopping.signal.aborted) timer = setTimeout(() => void run(), wait / 2 + random.int(wait)).unref()
  }

  /** One after another: whatever changes meanwhile is looked at after it. */
  const run = async (): Promise<void> => {
    again = true
    if (following || !started) return
    following = true
    while (again && !stopping.signal.aborted) {
      again = false
      await follow().catch(error => {
        if (stopping.signal.aborted) return
        log.warn({ err: error }, "this node's own ledger and that of its group could not be compared")
        lookLater()
      })
    }
    following = false
  }

  const look = (): void => {
    tries = 0
    void run()
  }

  return {
    ledger: {
      propose(action, signal) {
        const ours = action.type === 'release' ? isLocalToken(action.token) : ownRuling() !== undefined
        if (ours) return own.propose(action)
        // Others go by the clocks of their hosts: what is said to them has the time of this one.
        return groups.propose(init.group(), 'now' in action ? { ...action, now: now() } : action, signal)
      },
      async read(token, signal) {
        const ours = token === null ? ownRuling() !== undefined : isLocalToken(token)
        return ours ? (await own.load()).value : groups.read(init.group(), signal)
      },
      isOwn: () => ownRuling() !== undefined,
    },
    ruling() {
      const value = groups.known(init.group())
      const plan = value === undefined || value.plan === null ? undefined : plans.get(value.plan)
      return ownRuling() ?? (value && { value, plan })
    },
    own: ownRuling,
    isOurs: ({ body }) => body.coordination === 'local' && body.group === init.group() && body.roster.includes(node),
    begin,
    look,
    async start() {
      await own.load()
      started = true
      init.onLoaded()
      look()
    },
    stop() {
      stopping.abort()
      clearTimeout(timer)
    },
  }
}

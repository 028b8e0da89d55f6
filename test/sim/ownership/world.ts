// Moves one app between three hosts and fails it over, with the real reducer, lease holder and voters' duty. The ledger
// is a register here, since test/sim/ledger covers Paxos. Requests and answers are delayed, lost and repeated.
import { type NodeId, type Random, seededRandom } from '../../../protocol/index.ts'
import { leases } from '../../../rollout/duties/leases.ts'
import {
  type App,
  appsOf,
  isRefusal,
  LeaseHolder,
  type LedgerAction,
  type LedgerValue,
  leaseWishOf,
  outcomeOfMove,
} from '../../../rollout/index.ts'
import { knownPlans, NODES } from '../../rollout/ledger/fixtures.ts'
import { group, placedOn } from '../../rollout/ledger/group.ts'

const STEP_MS = 100
const LEASE_MS = 10_000

export const PLANTED_FAULTS = {
  'no-guard': 'D2',
  'early-expiry': 'D2',
  'lease-from-answer': 'D2',
  'resume-without-asking': 'D3',
  'no-last-pass': 'D3',
} as const
export type Fault = keyof typeof PLANTED_FAULTS

interface Move {
  readonly id: number
  readonly apps: string[]
  readonly from: NodeId
  readonly to: NodeId
}
type Outcome = 'committed' | 'refused' | 'no-quorum'

interface Host {
  readonly node: NodeId
  readonly clockRate: number
  known: LedgerValue
  // What outlasts the daemon. Data is the number of the last write that it has.
  isRunning: boolean
  data: number | undefined
  hold?: Move | undefined
  incoming?: { readonly id: number; readonly data: number } | undefined
  fence: { stopAt: number; killAt: number }
  // What a restart of the daemon forgets.
  holder: LeaseHolder
  isAsking: boolean
  work?: { readonly move: Move; readonly until: number } | undefined
  life: number
  frozenUntil: number
  cutOffUntil: number
}

const appIn = (value: LedgerValue): App => appsOf(value)[0]!

export class World {
  readonly violations = new Set<string>()
  readonly counts = { moves: 0, failovers: 0, cancelled: 0 }
  readonly hosts: Host[]
  faultRate = 0.004
  private readonly random: Random
  private readonly ledger = group()
  private readonly voter = leases.start(undefined as never)
  private readonly queue = new Map<number, (() => void)[]>()
  private now = 0
  private acknowledged = 0
  private snapshot = 0

  constructor(
    seed: number,
    private readonly isExclusive: boolean,
    private readonly fault?: Fault,
  ) {
    this.random = seededRandom(seed)
    const exclusive = { failover: LEASE_MS, exclusive: true, fromSnapshot: true } as const
    const placement = { replicas: 1, tags: [], hosts: [], ...(isExclusive ? exclusive : { failover: null }) }
    this.ledger.roll('v1', { ...placedOn(NODES[0]!), placement })
    this.hosts = NODES.slice(0, 3).map((node, at) => ({
      node,
      clockRate: 0.95 + this.random.float() / 10,
      known: this.ledger.value,
      isRunning: false,
      data: at === 0 ? 0 : undefined,
      fence: { stopAt: 0, killAt: 0 },
      holder: new LeaseHolder(node, { stopAt: 0, killAt: 0 }),
      isAsking: false,
      life: 0,
      frozenUntil: 0,
      cutOffUntil: 0,
    }))
  }

  run(seconds: number): void {
    for (const until = this.now + seconds * 1000; this.now < until; this.now += STEP_MS) {
      for (const event of this.queue.get(this.now) ?? []) event()
      this.queue.delete(this.now)
      this.vote()
      for (const host of this.hosts) {
        this.strike(host)
        if (this.isExclusive && this.fault !== 'no-guard' && this.clock(host) >= host.fence.killAt)
          host.isRunning = false
        if (this.now >= host.frozenUntil) this.step(host)
      }
      this.write()
    }
  }

  private write(): void {
    const running = this.hosts.filter(({ isRunning }) => isRunning)
    if (running.length > 1) this.violations.add(this.isExclusive ? 'D2: two hosts run the app' : 'D3: two hosts write')
    for (const host of running) {
      if (host.data !== this.acknowledged) this.violations.add('D3: the app runs without an acknowledged write')
      host.data = ++this.acknowledged
      if (this.now % 5_000 === 0) this.snapshot = host.data
    }
  }

  private strike(host: Host): void {
    if (this.random.float() >= this.faultRate) return
    const [kind, until] = [this.random.int(3), this.now + this.random.int(25_000)]
    if (kind === 0) host.cutOffUntil = until
    else host.frozenUntil = until
    if (kind === 2)
      Object.assign(host, {
        holder: new LeaseHolder(host.node, host.fence),
        isAsking: false,
        work: undefined,
        life: host.life + 1,
      })
  }

  private vote(): void {
    const members = { find: () => ({ status: 'alive' }) }
    const now = { monotonic: this.now * (this.fault === 'early-expiry' ? 2 : 1) }
    for (const due of this.voter.look({
      value: this.ledger.value,
      self: this.ledger.value.voters[0],
      members,
      now,
    } as never))
      if (due.type === 'due') this.after(this.delay(), () => this.apply(due.action))
  }

  private step(host: Host): void {
    if (this.now >= host.cutOffUntil && this.random.int(5) === 0) host.known = this.ledger.value
    const app = appIn(host.known)
    const isPlaced = app.assignment!.includes(host.node)
    if (app.moves?.arrived.some(({ node, id }) => node === host.node && id === host.incoming?.id))
      Object.assign(host, { data: host.incoming!.data, incoming: undefined })
    if (host.work !== undefined && this.now >= host.work.until) host.work = undefined
    if (host.work === undefined) this.chooseWork(host, app, isPlaced)
    if (this.isExclusive) this.keepLease(host, app)
    const hasLease = !this.isExclusive || this.clock(host) < host.fence.stopAt
    // A daemon starts what it has installed, whatever the ledger says.
    if (!isPlaced && host.hold === undefined) host.data = undefined
    host.isRunning = host.data !== undefined && host.hold === undefined && hasLease
  }

  private keepLease(host: Host, app: App): void {
    // Deploys change the failover time now and then.
    const placement = { ...app.placement!, failover: this.now % 80_000 < 40_000 ? LEASE_MS : 3 * LEASE_MS }
    const wish = leaseWishOf({ ...app, placement }, [], knownPlans, host.node)
    const request = host.isAsking ? undefined : host.holder.next(this.clock(host), wish, app.lease, !host.isRunning)
    host.fence = wish.type === 'hold' ? host.holder.limits : { ...host.fence, stopAt: 0 }
    if (request === undefined) return
    host.isAsking = true
    this.propose(host, { type: 'lease', app: 'app', node: host.node, ...request }, outcome => {
      host.isAsking = false
      if (this.fault === 'lease-from-answer') Object.assign(host.holder, { asked: { count: -1, at: this.clock(host) } })
      host.holder.answered(this.clock(host), request, outcome)
    })
  }

  private chooseWork(host: Host, app: App, isPlaced: boolean): void {
    const { current, last = 0 } = app.moves ?? {}
    const begin = (move: Move, isFailover: true | undefined, next: () => void): void => {
      host.work = { move, until: this.now + 6_000 }
      this.propose(
        host,
        this.action(move, 'begin', isFailover),
        outcome => outcome === 'committed' && host.work?.move === move && next(),
      )
    }
    const cancel = (move: Move): void => {
      host.work = { move, until: this.now + 1_000 }
      this.propose(host, this.action(move, 'cancel'), outcome => outcome === 'committed' && this.counts.cancelled++)
    }
    const next = { id: last + 1, apps: ['app'] }
    const lost = app.lease?.expiredOn
    if (host.hold !== undefined) {
      const outcome = this.fault === 'resume-without-asking' ? 'stayed' : outcomeOfMove(app, host.hold)
      if (outcome === 'open') cancel(host.hold)
      else Object.assign(host, { hold: undefined }, outcome === 'moved' && { data: undefined })
    } else if (current !== undefined) {
      if (current.from === host.node || this.random.int(100) === 0) cancel({ ...current, id: last, apps: ['app'] })
    } else if (lost !== undefined && !isPlaced && host.data === undefined) {
      const move = { ...next, from: lost, to: host.node }
      begin(move, true, () => this.commit(host, move, this.snapshot))
    } else if (host.isRunning && this.faultRate > 0 && this.random.int(60) === 0) {
      const to = this.random.pick(this.hosts.filter(other => other !== host))!
      const move = { ...next, from: host.node, to: to.node }
      const copied = host.data!
      begin(move, undefined, () => {
        Object.assign(host, { hold: move, isRunning: false })
        const data = this.fault === 'no-last-pass' ? copied : host.data!
        this.toDaemon(to, () => to.data === undefined && to.hold === undefined && this.commit(to, move, data))
      })
    }
  }

  /** The new host takes data only for the move that the voters list. */
  private commit(host: Host, move: Move, data: number): void {
    if (outcomeOfMove(appIn(this.ledger.value), move) !== 'open') return
    host.incoming = { id: move.id, data }
    this.propose(host, this.action(move, 'commit'), () => undefined)
  }

  private action(move: Move, step: 'begin' | 'commit' | 'cancel', isFailover?: true): LedgerAction {
    return { type: 'move', ...move, step, isFailover, name: 'host' } as LedgerAction
  }

  private apply(action: LedgerAction): Outcome {
    const { current } = appIn(this.ledger.value).moves ?? {}
    const result = this.ledger.attempt(action)
    if (isRefusal(result)) return 'refused'
    this.ledger.value = result
    if (action.type === 'move' && action.step === 'commit') {
      this.counts[current!.isFailover ? 'failovers' : 'moves']++
      // A failover may lose the writes since its snapshot, and no others.
      if (current!.isFailover)
        this.acknowledged = this.snapshot = this.hosts.find(({ node }) => node === action.to)!.incoming!.data
    }
    return 'committed'
  }

  private propose(host: Host, action: LedgerAction, answer: (outcome: Outcome) => unknown): void {
    const { life } = host
    let isAnswered = false
    const once = (outcome: Outcome, value = host.known): void => {
      if (isAnswered || host.life !== life) return
      isAnswered = true
      if (value.version > host.known.version) host.known = value
      answer(outcome)
    }
    this.after(3_000, () => this.whenThawed(host, () => once('no-quorum')))
    if (this.now < host.cutOffUntil) return
    for (let copies = this.faultRate > 0 ? [0, 1, 1, 1, 1, 1, 1, 2][this.random.int(8)]! : 1; copies > 0; copies--)
      this.after(this.delay(), () => {
        const [outcome, value] = [this.apply(action), this.ledger.value]
        this.toDaemon(host, () => once(outcome, value))
      })
  }

  private toDaemon(host: Host, event: () => unknown): void {
    this.after(this.delay(), () => this.now >= host.cutOffUntil && this.whenThawed(host, event))
  }

  private whenThawed(host: Host, event: () => unknown): void {
    if (this.now >= host.frozenUntil) event()
    else this.after(host.frozenUntil - this.now, () => this.whenThawed(host, event))
  }

  private delay(): number {
    return this.random.int(this.faultRate > 0 && this.random.int(15) === 0 ? 20_000 : 300)
  }

  private after(ms: number, event: () => unknown): void {
    const at = this.now + STEP_MS * (1 + Math.floor(ms / STEP_MS))
    this.queue.set(at, [...(this.queue.get(at) ?? []), event])
  }

  private clock({ clockRate }: Host): number {
    return this.now * clockRate
  }
}

// Moves apps with their data between hosts. docs/internals/moves.md describes the steps.
import { isReachable, type NodeId, toFleetError } from '../../../protocol/index.ts'
import { everySeconds } from '../../base/every.ts'
import type { Move } from '../context.ts'
import type { DataParts } from '../parts.ts'
import { Arrivals } from './arrivals.ts'
import { Departures } from './departures.ts'
import { Failovers } from './failovers.ts'

/** How long after the daemon's start the member list may be incomplete. */
const MEMBER_LIST_SECONDS = 60

export class Moves {
  readonly departures: Departures
  readonly arrivals: Arrivals
  private readonly failovers: Failovers
  /** The chores that are running, and the last failure of each other one. */
  private readonly chores = new Map<string, string | true>()
  private cancel: (() => void) | undefined

  constructor(private readonly parts: DataParts) {
    this.departures = new Departures(parts)
    this.arrivals = new Arrivals(parts, () => this.departures.isEvacuating)
    this.failovers = new Failovers(parts, this.arrivals)
    this.arrivals.serve()
    parts.context.moves.subscribe(() => {
      this.arrivals.ledgerChanged()
      this.tick()
    })
  }

  start(): void {
    this.cancel = everySeconds(1, () => this.tick())
  }

  stop(): void {
    this.cancel?.()
    this.cancel = undefined
  }

  private tick(): void {
    const { context, operations } = this.parts
    const { moves, drivers, signal } = context
    if (this.cancel === undefined || !moves.isKnown()) return
    this.departures.followPlans()
    if (this.arrivals.hasFiles) this.perform('put the data of a move in place', () => this.arrivals.settle())
    for (const [app, { dataControl }] of drivers) {
      const held = dataControl?.heldFor()?.move
      if (held !== undefined && !this.departures.isSending(app, held.id))
        this.perform(`end the move of ${app}`, () =>
          operations.run(held.apps, () => this.departures.settle(app, held, signal)),
        )
    }
    for (const move of moves.underWay()) {
      const app = move.apps[0]!
      if (this.isAbandoned(move))
        this.perform(`cancel the move of ${app}`, () => moves.propose({ ...move, step: 'cancel' }, signal))
    }
    for (const app of moves.expired()) this.perform(`take over ${app}`, () => this.failovers.consider(app))
    for (const app of moves.lost()) this.perform(`put aside the data of ${app}`, () => this.departures.keepLost(app))
  }

  /** The old host ends a failover by taking its lease again. */
  private isAbandoned({ id, apps: [app], from, to, isFailover }: Move): boolean {
    const { network, drivers, moves } = this.parts.context
    if (from === network.self)
      return isFailover ? moves.app(app!).lease?.holder === from : !this.departures.isSending(app!, id)
    if (!isFailover) return drivers.has(app!) && this.isGone(from)
    return to === network.self ? !this.failovers.isRunning(app!, id) : this.isGone(to)
  }

  private isGone(node: NodeId): boolean {
    const member = this.parts.context.node.directory.find(node)
    return member === undefined ? process.uptime() > MEMBER_LIST_SECONDS : !isReachable(member)
  }

  private perform(what: string, work: () => Promise<unknown>): void {
    const { context, operations } = this.parts
    const last = this.chores.get(what)
    if (last === true) return
    this.chores.set(what, true)
    operations.own(work()).then(
      () => this.chores.delete(what),
      error => {
        const { message } = toFleetError(error)
        if (message !== last && !context.signal.aborted) context.node.log.error(`cannot ${what}: ${message}`)
        this.chores.set(what, message)
      },
    )
  }
}

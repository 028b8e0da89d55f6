// Moves apps with their data between hosts. docs/internals/moves.md describes the steps.
import { isReachable, toFleetError } from '../../../protocol/index.ts'
import { everySeconds } from '../../base/every.ts'
import type { DataParts } from '../parts.ts'
import { Arrivals } from './arrivals.ts'
import { Departures } from './departures.ts'

export class Moves {
  readonly departures: Departures
  readonly arrivals: Arrivals
  /** The chores that are running, and the last failure of each other one. */
  private readonly chores = new Map<string, string | true>()
  private cancel: (() => void) | undefined

  constructor(private readonly parts: DataParts) {
    this.departures = new Departures(parts)
    this.arrivals = new Arrivals(parts, () => this.departures.isEvacuating)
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
    const { moves, drivers, network, node, signal } = context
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
      const isAbandoned =
        move.from === network.self
          ? !this.departures.isSending(app, move.id)
          : drivers.has(app) && !isReachable(node.directory.find(move.from))
      if (isAbandoned)
        this.perform(`cancel the move of ${app}`, () => moves.propose({ ...move, step: 'cancel' }, signal))
    }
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

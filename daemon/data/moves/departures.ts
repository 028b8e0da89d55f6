// Moves apps off this host with their data, when a plan asks for that or the host leaves, and ends interrupted moves.
import { existsSync } from 'node:fs'
import { backoffMs, FleetError, LIMITS, type NodeId, toFleetError } from '../../../protocol/index.ts'
import { hasOnlyCopy, isMoveUnderWay, movesWithData, outcomeOfMove } from '../../../rollout/index.ts'
import { exclusively } from '../../base/serial-queue.ts'
import { pause } from '../../base/time-limit.ts'
import { type DataHold, possibleStacksOf, resolved, StackData } from '../../host/drivers/index.ts'
import { putAside } from '../aside.ts'
import type { Move, PlannedMove } from '../context.ts'
import { type DataSet, usesOf, workRoot } from '../data-set.ts'
import { unlessStalled } from '../operations.ts'
import type { DataParts } from '../parts.ts'
import { Sending } from './send.ts'

const RETRY_MS = { first: 1_000, last: 15_000 }
/** How long a leaving host repeats a move that fails. A plan has its `deadline`. */
const PATIENCE_MS = 60_000
/** How long a leaving host waits for another that can take its data, as one that has just joined or restarted. */
const NO_HOST_MS = 3_000
const POLL_MS = 200

/** Another attempt would end in the same way. */
const isFinal = ({ code }: FleetError): boolean => ['refused', 'no-space', 'unauthorized'].includes(code)

const namesOf = ({ writers }: DataSet): string[] => writers.map(({ name }) => name)

function hasVisibleData({ driver }: DataSet['lead']): boolean {
  const data = driver.data?.report()
  return data !== undefined && !data.hidden
}

export class Departures {
  /** By the name of each app that is being moved. */
  private readonly sending = new Map<string, Move>()
  /** The plans that are being followed, by the first app of their data. */
  private readonly followed = new Map<string, { readonly plan: string; readonly stop: AbortController }>()
  /** The apps whose data `keepLost` has had to leave in place. */
  private readonly unmovable = new Set<string>()
  /** How many callers of `evacuate` are waiting. */
  private evacuations = 0

  constructor(private readonly parts: DataParts) {}

  get isEvacuating(): boolean {
    return this.evacuations > 0
  }

  isSending(app: string, id: number): boolean {
    return this.sending.get(app)?.id === id
  }

  /** Starts the moves that plans ask of this host, and stops those that they no longer do. */
  followPlans(): void {
    const { context, sets, operations } = this.parts
    const wanted = context.moves.planned().filter(({ plan }) => this.consentsTo(plan.id))
    for (const { plan, stop } of this.followed.values())
      if (!wanted.some(each => each.plan.id === plan)) stop.abort(new FleetError('conflict', 'its rollout has stopped'))
    for (const planned of wanted) {
      const set = sets.recent().find(each => namesOf(each).includes(planned.plan.body.layer))
      const key = set && namesOf(set)[0]
      if (key === undefined || this.followed.has(key) || set!.writers.some(({ control }) => control.heldFor()?.move))
        continue
      const stop = new AbortController()
      this.followed.set(key, { plan: planned.plan.id, stop })
      const signal = AbortSignal.any([stop.signal, context.signal])
      void operations.own(this.follow(planned, set!, signal)).finally(() => this.followed.delete(key))
    }
  }

  /** The apps that leave this host only with their data. */
  withData(): string[] {
    return this.setsToEvacuate().flatMap(namesOf)
  }

  /** Those of them whose data would be lost with this host's disk. A path of the host may be on shared storage. */
  atRisk(): string[] {
    const { moves, host } = this.parts.context
    const isLocal = (writer: DataSet['lead']): boolean =>
      hasVisibleData(writer) && !moves.writesToHost(host.manifestOf(writer.image))
    return this.setsToEvacuate().flatMap(({ writers }) => writers.filter(isLocal).map(({ name }) => name))
  }

  /** Moves all data that another host can take. Returns the apps that stay. Throws if a move keeps failing. */
  async evacuate(outer: AbortSignal): Promise<string[]> {
    const signal = AbortSignal.any([outer, this.parts.context.signal])
    const staying: string[] = []
    const next = (): DataSet | undefined => this.setsToEvacuate().find(set => !staying.includes(namesOf(set)[0]!))
    this.evacuations++
    try {
      await exclusively(`${workRoot(this.parts.context)} evacuation`, async () => {
        for (let set = next(); set !== undefined; set = next())
          if (!(await this.evacuateSet(set, signal))) staying.push(...namesOf(set))
      })
      return staying
    } finally {
      this.evacuations--
    }
  }

  /** Finds out how the move that holds an app has ended, and starts the app again or puts its data aside. */
  async settle(app: string, { paths, ...move }: NonNullable<DataHold['move']>, signal: AbortSignal): Promise<boolean> {
    const { moves, drivers, node } = this.parts.context
    if (outcomeOfMove(moves.app(app), move) === 'open') {
      // Of the commit and the cancellation, the ledger takes only one.
      await moves.propose({ ...move, step: 'cancel' }, signal)
      await moves.read(signal)
      if (isMoveUnderWay(moves.app(app), move)) throw new FleetError('unavailable', 'the move has not been cancelled')
    }
    // It is still open only if a recovery of the ledger has forgotten it.
    const hasMoved = outcomeOfMove(moves.app(app), move) === 'moved'
    const driver = drivers.get(app)
    if (driver?.dataControl?.heldFor()?.move?.id !== move.id) return hasMoved
    const aside = hasMoved ? await putAside(this.parts.context, move.apps, paths, 'for a week') : undefined
    if (aside !== undefined)
      node.log.info({ layer: app }, `${app} has moved; its old data stays in ${aside} for a week`)
    const belongsHere = moves.app(app).undeployedFrom === null && (await moves.isPlacedNow(app, move.from))
    if (belongsHere || driver.current().digest === undefined) await driver.dataControl.release()
    return hasMoved
  }

  private consentsTo(plan: PlannedMove['plan']['id']): boolean {
    try {
      this.parts.context.assertConsent(plan)
      return true
    } catch {
      return false
    }
  }

  private setsToEvacuate(): DataSet[] {
    const { context, sets } = this.parts
    // An app that has no data yet moves in the same way, since it may write some when it stops, as Redis does.
    const isBound = (writer: DataSet['lead']): boolean => {
      const [app, { self }] = [context.moves.app(writer.name), context.network]
      return movesWithData(app, self) || (hasOnlyCopy(app, self) && hasVisibleData(writer))
    }
    const bound = sets.recent().filter(({ writers }) => writers.some(isBound))
    return [...new Map(bound.map(set => [namesOf(set)[0], set])).values()]
  }

  private async follow({ plan, to }: PlannedMove, set: DataSet, signal: AbortSignal): Promise<void> {
    const { context } = this.parts
    const { layer, deadline, group } = plan.body
    try {
      context.moves.assertMayMove(plan, usesOf({ ...set, apps: set.writers }, group))
      await this.persist(deadline, signal, () => this.attempt(layer, to, plan.signers.join(' '), signal))
    } catch (error) {
      const failure = `cannot move its data: ${toFleetError(error).message}`.slice(0, LIMITS.reason)
      const move = { id: 0, apps: namesOf(set), from: context.network.self, to }
      if (!signal.aborted)
        await context.moves.propose({ ...move, step: 'cancel', failure }, signal).catch(() => undefined)
    }
    // The plan's end may reach this host a moment after the answer.
    await pause(RETRY_MS.first, signal)
  }

  /** Returns false if no host can take the set. */
  private async evacuateSet(set: DataSet, signal: AbortSignal): Promise<boolean> {
    const { moves, host } = this.parts.context
    if (set.writers.some(({ image }) => moves.writesToHost(host.manifestOf(image)))) return false
    const [apps, unfit, began] = [namesOf(set), [] as NodeId[], performance.now()]
    let last: FleetError | undefined
    for (;;) {
      signal.throwIfAborted()
      const to = await moves.destinationFor(apps, unfit)
      if (to === undefined && last !== undefined)
        throw new FleetError(last.code, `cannot move ${apps.join(', ')} to another host: ${last.message}`)
      if (to === undefined && performance.now() - began > NO_HOST_MS) return false
      if (to === undefined) await pause(POLL_MS, signal)
      else
        try {
          await this.persist(PATIENCE_MS, signal, () => this.attempt(apps[0]!, to, undefined, signal))
          return true
        } catch (error) {
          last = toFleetError(error)
          unfit.push(to)
        }
    }
  }

  /** Repeats `work` until it succeeds, or has been failing for `patienceMs`. */
  private async persist(patienceMs: number, signal: AbortSignal, work: () => Promise<void>): Promise<void> {
    for (let retries = 0, since: number | undefined; ; await pause(backoffMs(RETRY_MS, retries++), signal)) {
      signal.throwIfAborted()
      try {
        return await work()
      } catch (error) {
        since ??= performance.now()
        if (isFinal(toFleetError(error)) || performance.now() - since > patienceMs) throw error
      }
    }
  }

  private async attempt(app: string, to: NodeId, by: string | undefined, stop: AbortSignal): Promise<void> {
    const { context, onSet } = this.parts
    const { moves, node, network } = context
    await moves.read(stop)
    // An earlier attempt may have been committed after all.
    if (!(await moves.isPlacedNow(app, network.self))) return
    await onSet(app, async (set, operation) => {
      const apps = namesOf(set)
      const id = 1 + Math.max(...apps.map(name => moves.app(name).moves?.last ?? 0))
      const move = { id, apps, from: network.self, to }
      const note = (text: string): void => node.audit.note({ kind: 'data', subject: app, text, ...(by && { by }) })
      const what = `${apps.join(', ')} to ${node.directory.find(to)?.name ?? to}`
      const signal = AbortSignal.any([operation.signal, stop])
      for (const name of apps) this.sending.set(name, move)
      try {
        const failure = await unlessStalled({ ...operation, signal }, 'the other host', each =>
          new Sending(this.parts, set, move).run(each),
        ).catch(toFleetError)
        let hasMoved = false
        for (const { name, control } of set.writers) {
          const held = control.heldFor()?.move
          if (held !== undefined) hasMoved = await this.settle(name, held, context.signal)
        }
        if (hasMoved) return note(`moved ${what}`)
        const error = failure ?? new FleetError('conflict', 'the move was cancelled')
        node.log.warn({ layer: app }, `cannot move ${what}: ${error.message}`)
        note(`cannot move ${what}: ${error.message}`.slice(0, LIMITS.reason))
        await moves.propose({ ...move, step: 'cancel' }, context.signal).catch(() => undefined)
        throw error
      } finally {
        for (const name of apps) this.sending.delete(name)
      }
    })
  }

  /** Keeps the data of an app that has failed over from this host, since it has the writes after the last snapshot. */
  async keepLost(app: string): Promise<void> {
    const { context, operations } = this.parts
    const { host, drivers, node } = context
    const path = host.dataDirectory(app)
    if (drivers.get(app)?.current().digest !== undefined || this.unmovable.has(app) || !existsSync(path)) return
    await operations.run([app], async () => {
      // An operator may have put files there, to run the app on them.
      if (!context.moves.lost().includes(app) || (await host.dataOwners?.inspect(app)) === 'restored') return
      const stacks = possibleStacksOf(app).map(stack => StackData.beside(path, stack))
      const volumes = stacks.flatMap(stack => stack.usedBy(app).map(name => stack.volume(name)))
      const isInUse = (volume: string): boolean =>
        [...drivers.values()].some(({ dataControl }) => dataControl?.volumes().includes(volume))
      const paths = await Promise.all([path, ...volumes.filter(volume => !isInUse(volume))].map(resolved))
      const kept = await putAside(context, [app], paths, 'until deleted')
      if (existsSync(path)) this.unmovable.add(app)
      const text = `${app} has failed over to another host; its newer data is kept in ${kept ?? path}`
      node.log.warn({ layer: app, event: 'data-kept' }, text)
      node.audit.note({ kind: 'data', subject: app, text })
    })
  }
}

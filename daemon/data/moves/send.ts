// The old host's part of one move: copy while the apps run, stop them, copy the rest, and have the new host commit.
import { FleetError, type NodeId, toFleetError } from '../../../protocol/index.ts'
import { wallClock } from '../../base/clock.ts'
import { pause, unlessAborted, withDeadline } from '../../base/time-limit.ts'
import { resolved } from '../../host/drivers/index.ts'
import { copyWhileRunning } from '../capture.ts'
import type { Move } from '../context.ts'
import { type Copier, withCopier } from '../copy/copier.ts'
import { type DataSet, rootsOf } from '../data-set.ts'
import type { Operation } from '../operations.ts'
import type { DataParts } from '../parts.ts'
import { REQUEST_TIMEOUT_MS } from '../repositories/wire.ts'
import { readJournal } from '../restore/swap.ts'
import { diskUse } from '../room.ts'
import { bridge, COMMIT, COPY_HEADER, COPY_SERVICE, type MoveRef, OFFER, POLL } from './wire.ts'

const POLL_MS = { preparing: 200, ready: 1_000 }
/** How long the new host may take to fetch and unpack the releases, once the data is copied. */
const READY_WITHIN_MS = 15 * 60_000

export class Sending {
  private readonly ref: MoveRef
  /** All the writers' data, since none of them can stay behind. */
  private readonly set: DataSet
  private readonly ready = Promise.withResolvers<void>()
  private isReady = false
  /** From here on, only the ledger knows which host owns the data. */
  private mayBeCommitted = false

  constructor(
    private readonly parts: DataParts,
    set: DataSet,
    private readonly move: Move,
  ) {
    this.ref = { app: move.apps[0]!, id: move.id }
    this.set = { ...set, apps: set.writers, volumes: new Map(set.writers.flatMap(app => [...app.volumes])) }
  }

  /** If this throws after it has asked for the commit, the apps stay held. */
  async run({ signal: outer, report }: Operation): Promise<void> {
    const { context, peers } = this.parts
    const { set, move } = this
    const failed = new AbortController()
    const signal = AbortSignal.any([outer, failed.signal])
    try {
      await this.assertMovable()
      report({ step: `preparing the move to ${this.nameOf(move.to)}` })
      const paths = await Promise.all([...set.apps.map(({ path }) => path), ...set.volumes.values()].map(resolved))
      let bytes = 0
      for (const path of paths) bytes += await diskUse(path, signal)
      await context.moves.propose({ ...move, step: 'begin' }, signal)
      const completed = set.writers
        .filter(({ driver }) => driver.settings().completed === 'program')
        .map(({ name }) => name)
      const content = {
        id: move.id,
        apps: [...move.apps],
        stack: set.stack ?? null,
        volumes: [...set.volumes.keys()],
        completed,
      }
      await peers.ask(move.to, OFFER, { ...content, bytes }, signal).catch(error => this.blamePeer(error))
      this.watch(signal).catch(error => this.mayBeCommitted || failed.abort(error))
      const operation: Operation = { signal, report: progress => report({ ...progress, totalBytes: bytes }) }
      await this.connect(signal, copier => this.handOver(copier, paths, operation)).catch(async error => {
        signal.throwIfAborted()
        // A lost connection says less than the failure of the other host that has caused it.
        if (!this.mayBeCommitted) await this.poll(signal)
        throw error
      })
    } finally {
      failed.abort()
      if (!this.mayBeCommitted && !context.signal.aborted)
        for (const { control } of set.writers) if (control.heldFor()?.move?.id === move.id) await control.release()
    }
  }

  private async assertMovable(): Promise<void> {
    const { context } = this.parts
    if ((await readJournal(this.set.work)) !== undefined)
      throw new FleetError('conflict', 'a restore has replaced only a part of the data so far')
    for (const { name, control, driver, image } of this.set.writers) {
      const reason = control.heldFor()?.reason
      if (reason !== undefined) throw new FleetError('conflict', `${name} is stopped because ${reason}`)
      const loss = await driver.data?.loss()
      if (loss !== undefined) throw new FleetError('refused', `${name} is ${loss}`)
      if (context.moves.writesToHost(context.host.manifestOf(image)))
        throw new FleetError('refused', `${name} mounts a path of the host, which cannot move; use a named volume`)
    }
  }

  private async connect(signal: AbortSignal, work: (copier: Copier) => Promise<void>): Promise<void> {
    const { context } = this.parts
    const channel = await withDeadline(signal, REQUEST_TIMEOUT_MS, limit =>
      context.network.openChannel(this.move.to, COPY_SERVICE, { signal: limit }),
    )
    try {
      await channel.send(COPY_HEADER.encode(this.ref))
      await withCopier(context, { type: 'send', roots: await rootsOf(this.set) }, signal, copier => {
        void bridge(context, { channel, frames: channel.frames[Symbol.asyncIterator]() }, copier.peer!, signal)
        return work(copier)
      })
    } finally {
      channel.close({ discard: true })
    }
  }

  private async handOver(copier: Copier, paths: readonly string[], operation: Operation): Promise<void> {
    const { signal, report } = operation
    const { to } = this.move
    await copyWhileRunning(copier, operation)
    if (!this.isReady) {
      report({ step: `waiting for ${this.nameOf(to)} to unpack the release` })
      await withDeadline(signal, READY_WITHIN_MS, limit => unlessAborted(this.ready.promise, limit))
      signal.throwIfAborted()
      if (!this.isReady)
        throw new FleetError('refused', `${this.nameOf(to)} cannot install the release; see "fleetctl status"`)
      await copyWhileRunning(copier, operation)
    }
    const step = 'copying the rest, with the app stopped'
    report({ step })
    const hold = {
      reason: `it is moving to ${this.nameOf(to)}`,
      move: { ...this.move, apps: [...this.move.apps], paths: [...paths] },
    }
    const images = ({ writers }: DataSet): string => writers.map(({ image }) => image).join()
    if (images(this.parts.sets.demand(this.ref.app)) !== images(this.set))
      throw new FleetError('conflict', 'a deploy has changed the apps that use the data')
    const stops = await Promise.allSettled(this.set.writers.map(({ control }) => control.hold(hold)))
    for (const stop of stops) if (stop.status === 'rejected') throw stop.reason
    const { changing } = await copier.pass({ stillSince: wallClock() }, bytes => report({ step, bytes }))
    if (changing !== null)
      throw new FleetError('conflict', `${changing} changed while the app was stopped, so something else writes to it`)
    signal.throwIfAborted()
    this.mayBeCommitted = true
    await this.parts.peers.ask(to, COMMIT, this.ref, signal).catch(error => this.blamePeer(error))
  }

  /** Throws when the new host fails or falls silent, so that the apps do not stay stopped for it. */
  private async watch(signal: AbortSignal): Promise<void> {
    for (; !signal.aborted; await pause(this.isReady ? POLL_MS.ready : POLL_MS.preparing, signal)) {
      this.isReady = await this.poll(signal)
      if (this.isReady) this.ready.resolve()
    }
  }

  private poll(signal: AbortSignal): Promise<boolean> {
    return this.parts.peers.ask(this.move.to, POLL, this.ref, signal).catch(error => this.blamePeer(error))
  }

  private blamePeer(error: unknown): never {
    const { code, message } = toFleetError(error)
    throw new FleetError(code, `${this.nameOf(this.move.to)}: ${message}`)
  }

  private nameOf(node: NodeId): string {
    return this.parts.context.node.directory.find(node)?.name ?? node
  }
}

// Takes over the apps of a lost host from their newest snapshot. That is a move without the old host, which stays the
// owner until the commit, and so keeps the apps if it returns before then.
import { FleetError, LIMITS, settings, toFleetError } from '../../../protocol/index.ts'
import { type FailoverSource, isMoveUnderWay, snapshotForFailover } from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { pause } from '../../base/time-limit.ts'
import type { Failover, Move } from '../context.ts'
import { listData } from '../listing.ts'
import type { Operation } from '../operations.ts'
import type { DataParts } from '../parts.ts'
import { assertRestic } from '../restic.ts'
import { isDump } from '../restore/sources.ts'
import type { Arrivals } from './arrivals.ts'

/** After this long, one more host may try, in case those before it cannot. */
const TURN_MS = 30_000
const RETRY_MS = 5_000
/** The holders give out their shares of the key only once they have heard of the move. */
const KEY_ATTEMPTS = 5
const POLL_MS = 100
const READY_WITHIN_MS = 15 * 60_000

export class Failovers {
  /** When this host first saw each failover to be due, and when it last failed at it. */
  private readonly seen = new Map<string, { readonly at: number; failedAt?: number }>()
  private readonly running = new Map<string, Move>()

  constructor(
    private readonly parts: DataParts,
    private readonly arrivals: Arrivals,
  ) {}

  isRunning(app: string, id: number): boolean {
    return this.running.get(app)?.id === id
  }

  /** Takes over an app whose lease has expired, if it is this host's turn. */
  async consider(app: string): Promise<void> {
    const { context, operations } = this.parts
    const key = `${app} ${context.moves.app(app).lease?.count}`
    const times = this.seen.get(key) ?? { at: performance.now() }
    for (const other of this.seen.keys()) if (other.startsWith(`${app} `)) this.seen.delete(other)
    this.seen.set(key, times)
    if (performance.now() - (times.failedAt ?? -RETRY_MS) < RETRY_MS) return
    const failover = await context.moves.failoverOf(app, 1 + Math.floor((performance.now() - times.at) / TURN_MS))
    if (failover === undefined) return
    await operations
      .run(failover.apps, operation => this.takeOver(failover, operation))
      .catch(error => {
        times.failedAt = performance.now()
        throw error
      })
  }

  private async takeOver(failover: Failover, operation: Operation): Promise<void> {
    const { moves, node, network, signal } = this.parts.context
    const { apps, from } = failover
    await assertRestic(signal)
    for (const app of apps) await this.assertTakesSnapshots(app, signal)
    const { repositories } = await listData(this.parts, node.labels().group, apps[0], signal)
    const arrival = moves.app(apps[0]!).moves?.arrived.find(each => each.node === from)
    const found = snapshotForFailover(repositories, { node: from, apps, arrival }, wallClock())
    if (found === undefined) throw new FleetError('not-found', 'no host that is up has a snapshot of it')
    const id = 1 + Math.max(...apps.map(name => moves.app(name).moves?.last ?? 0))
    const move = { id, apps, from, to: network.self, isFailover: true } as const
    for (const app of apps) this.running.set(app, move)
    try {
      await moves.propose({ ...move, step: 'begin' }, signal)
      await this.arrivals.restore(move, found.repository.stack, signal, async (directory, target) => {
        await this.unpack(found, directory, target, operation)
        await this.untilReady(move, operation.signal)
      })
      const taken = new Date(found.snapshot.at).toISOString()
      const text = `${apps.join(', ')} failed over from ${found.repository.owner.name} to snapshot ${found.snapshot.id.slice(0, 8)}; the writes after ${taken} are missing`
      node.log.warn({ layer: apps[0], event: 'failed-over' }, text)
      node.audit.note({ kind: 'data', subject: apps[0]!, text: text.slice(0, LIMITS.reason) })
    } finally {
      for (const app of apps) this.running.delete(app)
    }
  }

  /** A rollback keeps the placement, also if it goes back to a release under which the snapshots grow old. */
  private async assertTakesSnapshots(app: string, signal: AbortSignal): Promise<void> {
    const release = (await this.parts.context.ledger.target(app, signal))?.release
    if (release === undefined) throw new FleetError('unavailable', `it cannot get the release of ${app}`)
    const data = settings.dataSchema.safeParse(release.run.data).data
    if (data === undefined || data.dump !== undefined || data.copies === 0)
      throw new FleetError('refused', `the release of ${app} takes no snapshots to fail over to`)
  }

  private async unpack(
    { repository, snapshot }: FailoverSource,
    work: string,
    target: string,
    operation: Operation,
  ): Promise<void> {
    const source = { type: 'fleet', ...repository, snapshot: snapshot.id } as const
    // The placement's signers have allowed it.
    const access = { assertMayRead: () => undefined, order: null, key: null, isTrusted: true }
    for (let attempt = 1; ; attempt++, await pause(RETRY_MS / KEY_ATTEMPTS, operation.signal))
      try {
        await this.parts.sources.unpackFromFleet(source, access, { work, target, operation })
        break
      } catch (error) {
        if (attempt === KEY_ATTEMPTS || toFleetError(error).code !== 'unavailable') throw error
      }
    if (await isDump(target)) throw new FleetError('refused', 'its snapshot is a dump')
  }

  /** A host that cannot install the release must leave the app to another. */
  private async untilReady(move: Move, signal: AbortSignal): Promise<void> {
    const { moves } = this.parts.context
    for (const began = performance.now(); !this.arrivals.areWaiting(move.apps); await pause(POLL_MS, signal)) {
      signal.throwIfAborted()
      if (!move.apps.every(app => isMoveUnderWay(moves.app(app), move)))
        throw new FleetError('conflict', 'the failover was cancelled')
      if (performance.now() - began > READY_WITHIN_MS) throw new FleetError('timeout', 'the release is not unpacked')
    }
  }
}

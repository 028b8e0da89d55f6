// Does in the background what snapshots need: takes them on schedule, has them copied, checks them and prunes them.
import { readdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import {
  backoffMs,
  FleetError,
  LIMITS,
  type Millis,
  type NodeId,
  type Snapshot,
  type SnapshotStatus,
  settings,
  toFleetError,
} from '../../protocol/index.ts'
import { currentSnapshots, erase, type Schedule, snapshotStatusOf, untilSnapshotMs } from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import { everySeconds } from '../base/every.ts'
import { readIfThere, unlessMissing } from '../base/state/index.ts'
import { pause } from '../base/time-limit.ts'
import { expireAside } from './aside.ts'
import { dropStaging } from './capture.ts'
import { type DataSet, workRoot } from './data-set.ts'
import { copyOffsite } from './offsite.ts'
import type { DataParts } from './parts.ts'
import { Copies } from './repositories/copies.ts'
import { sizeOf } from './repositories/files.ts'
import { repair } from './repositories/repair.ts'
import type { Repository } from './repositories/repository.ts'
import { expireIncoming } from './restore/incoming.ts'
import { readJournal } from './restore/swap.ts'

const CHECK_EVERY_MS = 30_000
/** A check of a large repository comes this many times its duration apart. */
const CHECK_SHARE = 100
const TIDY_EVERY_MS = 3_600_000
const TIDY_OFFSITE_EVERY_MS = 24 * 3_600_000
const RETRY_MS = { first: 5_000, last: 15 * 60_000 }
/** A repository is pruned when it has grown by this factor. */
const PRUNE_AT_GROWTH = 1.5
const MIN_PRUNED_BYTES = 1024 * 1024

/** Something that is done again and again. */
interface Chore {
  isRunning: boolean
  /** By `performance.now`. */
  notBefore: number
  failures: Schedule['failures']
  problem: string | undefined
  tookMs: number
}

export class Upkeep {
  private readonly chores = new Map<string, Chore>()
  private readonly copies = new Map<Repository, Copies>()
  private readonly seenAt = new Map<string, Millis>()
  private readonly pausedAt = new Map<string, Millis>()
  private readonly offsite = new Map<Repository, { readonly address: string; readonly tidiedAt: number }>()
  statuses: ReadonlyMap<string, SnapshotStatus> = new Map()
  private cancel: (() => void) | undefined

  constructor(private readonly parts: DataParts) {}

  start(): void {
    this.cancel = everySeconds(1, () => this.tick())
    this.tick()
  }

  stop(): void {
    this.cancel?.()
    this.cancel = undefined
  }

  /** Says why an app's snapshots are not as its settings ask. */
  problems(app: string): string[] {
    const set = this.parts.sets.recent().find(({ apps }) => apps.some(({ name }) => name === app))
    const repository = set && this.parts.store.activeOf(set.lead.name)
    const ofChores = [
      `snapshot ${set?.lead.name}`,
      `recover ${set?.lead.name}`,
      ...['check', 'prune'].map(kind => `${kind} ${repository?.id}`),
    ]
    const ofCopies = repository === undefined ? [] : this.copyProblems(repository)
    return [...ofChores.flatMap(key => this.chores.get(key)?.problem ?? []), ...ofCopies]
  }

  copyProblems(repository: Repository): string[] {
    const offsite = this.chores.get(`offsite ${repository.id}`)?.problem?.slice(0, LIMITS.reason)
    return [...(this.copies.get(repository)?.problems() ?? []), ...(offsite === undefined ? [] : [offsite])]
  }

  /** Resolves to the other hosts that have a snapshot, once they and the offsite repository have answered. */
  async untilCopied(repository: Repository, snapshot: Snapshot, signal: AbortSignal): Promise<NodeId[]> {
    const [copies, began] = [await this.updateCopies(repository), wallClock()]
    const offsite = (): Chore | undefined => this.chores.get(`offsite ${repository.id}`)
    Object.assign(offsite() ?? {}, { notBefore: 0 })
    const awaitsOffsite = (): boolean =>
      this.parts.sets
        .recent()
        .some(({ lead, settings }) => lead.name === repository.catalog.app && settings?.offsite) &&
      repository.catalog.snapshots.some(({ id, isOffsite }) => id === snapshot.id && !isOffsite) &&
      (offsite()?.failures?.at ?? 0) < began
    while ((!copies.isSettled() || awaitsOffsite()) && !signal.aborted) await pause(50, signal)
    return copies.holdersOf(snapshot)
  }

  /** Call when a catalog or a holder has changed. */
  changed(): void {
    if (this.cancel !== undefined) setImmediate(() => this.tick())
  }

  private tick(): void {
    const { context, sets, store } = this.parts
    if (this.cancel === undefined || context.node.trust.authority() === undefined) return
    this.perform('tidy', () => this.tidy(), TIDY_EVERY_MS)
    const statuses = new Map<string, SnapshotStatus>()
    for (const set of sets.recent()) {
      if (set.writers.some(({ control }) => control.heldFor()?.move)) continue
      if (set.writers.some(({ control }) => control.heldFor() !== undefined)) this.recover(set)
      const schedule = this.scheduleOf(set)
      if (schedule === undefined) continue
      const now = wallClock()
      // A dump needs the program to run.
      const isPaused = set.settings?.dump !== undefined && set.lead.workload.run.stopped !== undefined
      if (isPaused) this.pausedAt.set(set.lead.name, now)
      const status = snapshotStatusOf({ ...schedule, pausedAt: this.pausedAt.get(set.lead.name) }, now)
      for (const { name } of set.apps) statuses.set(name, status)
      // A program that is starting may still be creating its data.
      const isSteady = set.writers.every(
        ({ name, driver }) => !context.isUpdating(name) && driver.health().health !== 'unknown',
      )
      if (isSteady && !isPaused && untilSnapshotMs(schedule, now) === 0)
        this.perform(`snapshot ${set.lead.name}`, () => this.snapshot(set.lead.name), 0)
      this.copyOffsite(set)
    }
    for (const repository of store.all()) {
      if (store.isOwn(repository))
        this.perform(`copies ${repository.id}`, async () => void (await this.updateCopies(repository)), 0)
      if (repository.hasFiles && repository.catalog.state === 'active')
        this.perform(`check ${repository.id}`, () => this.check(repository), CHECK_EVERY_MS)
    }
    if (JSON.stringify([...statuses]) === JSON.stringify([...this.statuses])) return
    this.statuses = statuses
    context.onChange()
  }

  /** Starts a chore, unless it is running or has run too recently. After a failure, it is tried again with a backoff. */
  private perform(key: string, work: () => Promise<void>, everyMs: number): void {
    const { context, operations } = this.parts
    const chore = this.chores.get(key) ?? {
      isRunning: false,
      notBefore: 0,
      failures: undefined,
      problem: undefined,
      tookMs: 0,
    }
    const began = performance.now()
    if (chore.isRunning || began < chore.notBefore) return
    this.chores.set(key, Object.assign(chore, { isRunning: true }))
    const end = (error?: unknown): void => {
      const problem = error === undefined || context.signal.aborted ? undefined : toFleetError(error).message
      if (problem !== undefined && problem !== chore.problem) context.node.log.error(problem)
      const failures = problem === undefined ? undefined : { count: (chore.failures?.count ?? 0) + 1, at: wallClock() }
      const tookMs = performance.now() - began
      const retryMs = key.startsWith('snapshot') ? 0 : failures && backoffMs(RETRY_MS, failures.count - 1)
      const waitMs = retryMs ?? (everyMs === 0 ? 0 : Math.max(everyMs, Math.min(CHECK_SHARE * tookMs, TIDY_EVERY_MS)))
      Object.assign(chore, { isRunning: false, notBefore: performance.now() + waitMs, failures, problem, tookMs })
    }
    void operations.own(work()).then(() => end(), end)
  }

  private scheduleOf({ lead, apps, settings: data }: DataSet): Schedule | undefined {
    if (data === undefined) return void this.seenAt.delete(lead.name)
    const { context, store, peers } = this.parts
    const [repository, chore] = [store.activeOf(lead.name), this.chores.get(`snapshot ${lead.name}`)]
    const copies = repository && this.copies.get(repository)
    const names = apps.map(({ name }) => name)
    const snapshots = (repository ? currentSnapshots(repository.catalog, names) : []).map(snapshot => ({
      at: snapshot.at,
      copies: copies?.holdersOf(snapshot).length ?? 0,
      isOffsite: snapshot.isOffsite === true && data.offsite !== undefined,
    }))
    // A snapshot that somebody has taken since shows that the cause has gone.
    if (chore?.failures !== undefined && (snapshots.at(-1)?.at ?? 0) > chore.failures.at)
      Object.assign(chore, { failures: undefined, problem: undefined })
    if (!this.seenAt.has(lead.name) || snapshots.length > 0) this.seenAt.set(lead.name, wallClock())
    const others =
      peers.members(context.node.labels().group).filter(member => member.class !== 'intermittent').length - 1
    return {
      everyMs: data.snapshots.every,
      snapshots,
      failures: chore?.failures,
      since: this.seenAt.get(lead.name)!,
      tookMs: chore?.tookMs ?? 0,
      wantedCopies: data.copies ?? Math.min(settings.DEFAULT_COPIES, Math.max(0, others)),
      hasOffsite: data.offsite !== undefined,
    }
  }

  private async snapshot(app: string): Promise<void> {
    const { snapshots, onSet } = this.parts
    const taken = await onSet(app, async (set, operation) => {
      const schedule = this.scheduleOf(set)
      // Another snapshot may have been taken while this one waited for its turn.
      if (schedule === undefined || untilSnapshotMs({ ...schedule, failures: undefined }, wallClock()) > 0)
        return undefined
      return snapshots.take(set, { reason: 'schedule' }, operation)
    })
    if (taken !== undefined) this.perform(`prune ${taken.repository.id}`, () => this.prune(taken.repository), 0)
  }

  private async prune(repository: Repository): Promise<void> {
    const { snapshots, operations } = this.parts
    const record = join(repository.path, 'pruned-size')
    const [bytes, last] = [sizeOf(await repository.files()), Number(await readIfThere(record))]
    if (bytes < PRUNE_AT_GROWTH * last) return
    if (last > 0) await operations.run([repository.catalog.app], operation => snapshots.prune(repository, operation))
    await writeFile(record, `${Math.max(MIN_PRUNED_BYTES, sizeOf(await repository.files()))}`)
  }

  private copyOffsite(set: DataSet): void {
    const { context, store, owner } = this.parts
    const [address, repository] = [set.settings?.offsite?.repository, store.activeOf(set.lead.name)]
    const newest = repository?.catalog.snapshots.at(-1)
    if (address === undefined || repository === undefined || newest === undefined) return
    const last = this.offsite.get(repository)
    if (newest.isOffsite && last?.address === address) return
    const tidies = performance.now() - (last?.tidiedAt ?? Number.NEGATIVE_INFINITY) > TIDY_OFFSITE_EVERY_MS
    const copy = async (): Promise<void> => {
      await copyOffsite(context, owner, { set, repository, tidies }).catch(error => {
        const { code, message } = toFleetError(error)
        throw new FleetError(code, `cannot copy the snapshots of ${set.lead.name} to ${address}: ${message}`)
      })
      this.offsite.set(repository, { address, tidiedAt: tidies ? performance.now() : last!.tidiedAt })
    }
    this.perform(`offsite ${repository.id}`, copy, 0)
  }

  private async updateCopies(repository: Repository): Promise<Copies> {
    const { context, peers, sets, store, operations } = this.parts
    const copies = this.copies.get(repository) ?? new Copies(context, peers, repository, () => this.changed())
    this.copies.set(repository, copies)
    const { app, group, state } = repository.catalog
    if (group !== context.node.labels().group || state === 'damaged') return copies
    const set = sets.recent().find(({ lead }) => lead.name === app)
    const secrets = set && Object.values(set.lead.workload.secrets)
    for (const offer of await copies.update({
      copies: set && (set.settings?.copies ?? settings.DEFAULT_COPIES),
      secrets,
    }))
      void operations.own(offer)
    if (state === 'deleted' && !copies.hasHolders()) {
      this.copies.delete(repository)
      await store.remove(repository.id)
    }
    return copies
  }

  private async check(repository: Repository): Promise<void> {
    const { context, peers } = this.parts
    const { failure } = await repair(context, peers, repository, context)
    if (failure !== undefined)
      throw new FleetError(failure.code, `cannot repair the snapshots of ${repository.catalog.app}: ${failure.message}`)
  }

  /** Finishes or takes back a restore that the last daemon, or a full disk, has interrupted. */
  private recover({ lead, writers, work }: DataSet): void {
    const { operations, restores } = this.parts
    const names = writers.map(({ name }) => name)
    const recover = async (): Promise<void> => {
      for (const directory of new Set([work, ...names.map(name => join(work, '..', name))]))
        await restores.recover(directory)
      for (const name of names) await restores.releaseUnlessAwaited(name)
    }
    this.perform(`recover ${lead.name}`, () => operations.run(names, recover), 0)
  }

  /** Deletes the copies that nothing needs any more. */
  private async tidy(): Promise<void> {
    const { context, operations, sets } = this.parts
    await expireAside(context)
    const root = workRoot(context)
    for (const work of ((await unlessMissing(readdir(root))) ?? []).map(name => join(root, name)))
      await operations.run([basename(work)], async () => {
        const set = sets.find(basename(work))
        if (set?.work !== work && (await readJournal(work)) === undefined) return erase(work)
        await expireIncoming({ work })
        if (set?.settings === undefined) await dropStaging({ work })
      })
  }
}

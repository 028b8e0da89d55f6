// Replaces a data set's files. All that can fail for lack of room or for damage happens before the apps stop.
import { createReadStream, existsSync } from 'node:fs'
import { join } from 'node:path'
import { type DataResult, type Digest, FleetError, type SnapshotSource, toFleetError } from '../../../protocol/index.ts'
import { wallClock } from '../../base/clock.ts'
import { setAside } from '../aside.ts'
import { type Capture, dropStaging, makeDirectory, stagingOf, withLiveCopy } from '../capture.ts'
import { loadFrom } from '../commands.ts'
import type { DataContext } from '../context.ts'
import type { DataSet } from '../data-set.ts'
import type { Operation } from '../operations.ts'
import type { Owner } from '../repositories/owner.ts'
import { hasRestic } from '../restic.ts'
import { assertRoom, diskUse } from '../room.ts'
import { DUMP, type Snapshots, type Taken } from '../snapshots.ts'
import { clearIncoming, incomingOf, markPrepared, unmarkPrepared, usesOfPrepared } from './incoming.ts'
import { type Layout, layoutOf } from './layout.ts'
import { isDump, type SourceAccess, type Sources } from './sources.ts'
import {
  isRenamed,
  type Journal,
  type Restored,
  readJournal,
  readRestored,
  replacedOf,
  swap,
  writeJournal,
  writeRestored,
} from './swap.ts'

const HELD = 'its data is being restored'

/** A restore that a rollout asks for. */
export interface ForPlan {
  readonly generation: number
  /** Whether it undoes the plan's restore. */
  readonly isUndo?: true
  /** The app that stays held until this release starts. */
  readonly until?: { readonly app: string; readonly image: Digest } | undefined
}

export interface RestoreOptions {
  readonly plan?: ForPlan
  /** Takes no snapshot of the present data, which may be too damaged for one. */
  readonly allowDataLoss?: true | undefined
}

const referenceTo = (taken: Taken | undefined): Restored['before'] =>
  taken === undefined ? null : { repository: taken.repository.id, snapshot: taken.snapshot.id }

function cannotSave(error: unknown): never {
  const { code, message } = toFleetError(error)
  if (code === 'conflict') throw error
  throw new FleetError(
    code,
    `cannot save the present data first: ${message}; "fleetctl data restore --allow-data-loss" goes on without that`,
  )
}

export class Restores {
  /** The apps whose `data.load` is running. */
  readonly loading = new Set<string>()

  constructor(
    private readonly context: DataContext,
    private readonly snapshots: Snapshots,
    private readonly sources: Sources,
    private readonly owner: Owner,
  ) {}

  /** Returns an empty directory to unpack into. */
  async begin(set: DataSet): Promise<string> {
    await this.recover(set.work)
    await clearIncoming(set)
    return makeDirectory(incomingOf(set))
  }

  /** Unpacks a snapshot, unless that was the last thing done. */
  async prepare(set: DataSet, source: SnapshotSource, access: SourceAccess, operation: Operation): Promise<void> {
    const prepared = source.type === 'fleet' ? await usesOfPrepared(set, source) : undefined
    if (prepared !== undefined) return access.assertMayRead(prepared)
    try {
      const uses = await this.sources.unpack(source, access, set, { target: await this.begin(set), operation })
      if (!(await isDump(incomingOf(set)))) await layoutOf(set, incomingOf(set))
      else if (set.settings?.load === undefined)
        throw new FleetError(
          'refused',
          `the snapshot is a dump, and the release of ${set.lead.name} has no data.load command`,
        )
      await markPrepared(set, source, uses)
    } catch (error) {
      await clearIncoming(set)
      throw error
    }
  }

  /** Puts in place what `prepare` has unpacked. */
  async finish(set: DataSet, operation: Operation, options: RestoreOptions): Promise<DataResult> {
    return (await isDump(incomingOf(set)))
      ? this.load(set, operation, options).finally(() => clearIncoming(set))
      : this.replace(set, await layoutOf(set, incomingOf(set)), operation, options)
  }

  /** Stops the apps, saves their present data, puts the new in its place, and starts them. */
  async replace(
    set: DataSet,
    { replacements, unchanged }: Layout,
    operation: Operation,
    { plan, allowDataLoss }: RestoreOptions,
  ): Promise<DataResult> {
    const { context } = this
    const stop = async (): Promise<void> => {
      operation.report({ step: 'stopping the app' })
      for (const { name, control } of set.writers)
        await control.hold(name === plan?.until?.app ? { reason: HELD, until: plan.until.image } : { reason: HELD })
    }
    let isSwapped = false
    try {
      await unmarkPrepared(set)
      for (const { from, to } of replacements)
        if (existsSync(to) && !(await isRenamed({ from, to })))
          await assertRoom(context, to, (await diskUse(from, operation.signal)) - (await diskUse(to, operation.signal)))
      const taken = allowDataLoss
        ? await stop().then(() => undefined)
        : await this.stopAndSave(set, stop, operation).catch(cannotSave)
      let keptAt =
        taken === undefined && !allowDataLoss ? await setAside(context, set.lead.name, stagingOf(set)) : undefined
      if (keptAt !== undefined) await dropStaging(set)
      const state = plan?.isUndo ? 'undone' : 'replaced'
      const journal = {
        apps: set.writers.map(({ name }) => name),
        volumes: [...set.volumes.values()],
        replacements: [...replacements],
        ...(plan && {
          restored: { generation: plan.generation, state, before: referenceTo(taken) } satisfies Restored,
        }),
      }
      operation.report({ step: 'putting the data in place' })
      await writeJournal(set.work, journal)
      await this.swap(set.work, journal)
      isSwapped = true
      if (allowDataLoss) keptAt = await setAside(context, set.lead.name, replacedOf(set.work))
      const warnings = unchanged.length === 0 ? [] : [`nothing was restored for ${unchanged.slice(0, 8).join(', ')}`]
      return { ...(taken ? { snapshot: taken.snapshot } : { keptAt }), warnings }
    } finally {
      if ((await readJournal(set.work)) === undefined) {
        operation.report({ step: 'starting the app' })
        for (const { name, control } of set.writers)
          if (control.heldFor()?.reason === HELD && !(isSwapped && name === plan?.until?.app)) await control.release()
        await clearIncoming(set)
      }
    }
  }

  /** Finishes a swap that was interrupted. */
  async recover(work: string): Promise<void> {
    const journal = await readJournal(work)
    if (journal === undefined) return
    await this.swap(work, journal)
    const text = `finished an interrupted restore of ${journal.apps.join(', ')}`
    this.context.node.audit.note({ kind: 'data', subject: journal.apps[0]!, text })
    for (const app of journal.apps) await this.releaseUnlessAwaited(app)
    await clearIncoming({ work })
  }

  /** Starts an app that a restore has left stopped. Call it when none is under way, and no journal is left. */
  async releaseUnlessAwaited(app: string): Promise<void> {
    const control = this.context.drivers.get(app)?.dataControl
    const hold = control?.heldFor()
    if (hold?.reason === HELD && (hold.until === undefined || !this.context.isUpdating(app))) await control!.release()
  }

  private async swap(work: string, journal: Journal): Promise<void> {
    await this.owner.markOutdated(journal.apps, 'replaced')
    await swap(this.context, work, journal)
  }

  /** Without restic, the data stays in the staging directory. */
  private async stopAndSave(set: DataSet, stop: () => Promise<void>, operation: Operation): Promise<Taken | undefined> {
    const { context, snapshots } = this
    const repository = (await hasRestic(operation.signal)) ? await snapshots.open(set, operation) : undefined
    const captured = await withLiveCopy(context, set, operation, async (copier): Promise<Capture> => {
      // restic stores what has changed since the last snapshot. That is everything, if there is none.
      const isFirst = repository?.catalog.snapshots.every(({ kind }) => kind !== 'files')
      if (repository !== undefined)
        await assertRoom(context, repository.path, isFirst ? (await copier.pass({ stillSince: null })).bytes : 0)
      await stop()
      const at = wallClock()
      const { bytes } = await copier.pass({ stillSince: at, ...(repository === undefined && { isDurable: true }) })
      return { at, bytes, pauseMs: 0 }
    })
    return repository && snapshots.store(set, repository, { reason: 'restore', captured }, operation)
  }

  private async load(set: DataSet, operation: Operation, { plan, allowDataLoss }: RestoreOptions): Promise<DataResult> {
    const last = plan && (await readRestored(set.work))
    // After a failed attempt, the present data is no longer that from before.
    const isRetry = last !== undefined && last.generation === plan?.generation
    const taken =
      isRetry || allowDataLoss
        ? undefined
        : await this.snapshots.take(set, { reason: 'restore' }, operation).catch(cannotSave)
    const before = isRetry ? last.before : referenceTo(taken)
    if (plan !== undefined) await writeRestored(set.work, { generation: plan.generation, state: 'loading', before })
    operation.report({ step: 'loading the dump' })
    this.loading.add(set.lead.name)
    const loaded = loadFrom(set.lead, createReadStream(join(incomingOf(set), DUMP)), operation.signal)
    await loaded
      .finally(() => this.loading.delete(set.lead.name))
      .catch(error => {
        const { code, message } = toFleetError(error)
        throw new FleetError(
          code,
          before === null ? message : `${message}; snapshot ${before.snapshot.slice(0, 8)} has the data from before`,
        )
      })
    await this.owner.markOutdated([set.lead.name], 'replaced')
    if (plan !== undefined) await writeRestored(set.work, { generation: plan.generation, state: 'loaded', before })
    return taken === undefined ? {} : { snapshot: taken.snapshot }
  }
}

// Replaces a data set's files. All that can fail for lack of room or for damage happens before the apps stop.
import { createReadStream, existsSync } from 'node:fs'
import { readdir, readFile, rename, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { type DataResult, type Digest, FleetError, type SnapshotSource, toFleetError } from '../../../protocol/index.ts'
import { erase } from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { unlessMissing } from '../../base/state/index.ts'
import { type Capture, dropStaging, makeDirectory, stagingOf, withLiveCopy } from '../capture.ts'
import { loadFrom } from '../commands.ts'
import type { DataContext } from '../context.ts'
import type { Copier } from '../copy/copier.ts'
import { type DataSet, workRoot } from '../data-set.ts'
import type { Operation } from '../operations.ts'
import { run } from '../programs.ts'
import type { Repository } from '../repositories/repository.ts'
import { hasRestic } from '../restic.ts'
import { assertRoom } from '../room.ts'
import { DUMP, type Snapshots, type Taken } from '../snapshots.ts'
import { type Layout, layoutOf } from './layout.ts'
import { isDump, type SourceAccess, type Sources } from './sources.ts'
import { isRenamed, readJournal, swap, writeJournal, writeRestored } from './swap.ts'

const HELD = 'its data is being restored'
const KEPT_ASIDE_MS = 7 * 24 * 3_600_000
/** How long a snapshot that was unpacked for a plan waits for that plan. */
const PREPARED_MS = 24 * 3_600_000

/** A restore that a rollout asks for. */
export interface ForPlan {
  readonly generation: number
  /** Whether it undoes the plan's restore. */
  readonly isUndo?: true
  /** The app that stays held until this release starts. */
  readonly until?: { readonly app: string; readonly image: Digest } | undefined
}

export const incomingOf = ({ work }: Pick<DataSet, 'work'>): string => join(work, 'incoming')
const preparedOf = ({ work }: Pick<DataSet, 'work'>): string => join(work, 'prepared')
const asideRoot = (context: DataContext): string => join(dirname(workRoot(context)), '.aside')

export async function clearIncoming(set: Pick<DataSet, 'work'>): Promise<void> {
  if (await readJournal(set.work)) return
  for (const path of [preparedOf(set), incomingOf(set), join(set.work, 'replaced'), join(set.work, 'import.tar')])
    await erase(path)
}

export class Restores {
  constructor(
    private readonly context: DataContext,
    private readonly snapshots: Snapshots,
    private readonly sources: Sources,
  ) {}

  /** Returns an empty directory to unpack into. */
  async begin(set: DataSet): Promise<string> {
    await this.recover(set.work)
    await clearIncoming(set)
    return makeDirectory(incomingOf(set))
  }

  /** Unpacks a snapshot, unless that was the last thing done. */
  async prepare(set: DataSet, source: SnapshotSource, access: SourceAccess, operation: Operation): Promise<void> {
    const mark = JSON.stringify([source.repository, source.snapshot])
    const catalog = source.type === 'fleet' ? this.sources.catalogOf(source) : undefined
    if (catalog !== undefined && (await unlessMissing(readFile(preparedOf(set), 'utf8'))) === mark)
      return access.assertMayRead(catalog)
    try {
      await this.sources.unpack(source, access, { set, target: await this.begin(set), operation })
      if (!(await isDump(incomingOf(set)))) await layoutOf(set, incomingOf(set))
      else if (set.settings?.load === undefined)
        throw new FleetError(
          'refused',
          `the snapshot is a dump, and the release of ${set.lead.name} has no data.load command`,
        )
      await writeFile(preparedOf(set), mark)
    } catch (error) {
      await clearIncoming(set)
      throw error
    }
  }

  /** Puts in place what `prepare` has unpacked. */
  async finish(set: DataSet, operation: Operation, plan?: ForPlan): Promise<DataResult> {
    if (!(await isDump(incomingOf(set))))
      return this.replace(set, await layoutOf(set, incomingOf(set)), operation, plan)
    try {
      const { snapshot } = await this.snapshots.take(set, { reason: 'restore' }, operation)
      operation.report({ step: 'loading the dump' })
      await loadFrom(set.lead, createReadStream(join(incomingOf(set), DUMP)), operation.signal).catch(error => {
        const { code, message } = toFleetError(error)
        throw new FleetError(code, `${message}; snapshot ${snapshot.id.slice(0, 8)} has the data from before`)
      })
      if (plan !== undefined) await writeRestored(set.work, { generation: plan.generation, undo: null })
      return { snapshot }
    } finally {
      await clearIncoming(set)
    }
  }

  /** Stops the apps, keeps their present data, puts the new in its place, and starts them. */
  async replace(
    set: DataSet,
    { replacements, unchanged }: Layout,
    operation: Operation,
    plan?: ForPlan,
  ): Promise<DataResult> {
    const { context } = this
    const holdOf = (app: string): { reason: string; until?: Digest } =>
      app === plan?.until?.app ? { reason: HELD, until: plan.until.image } : { reason: HELD }
    let isSwapped = false
    try {
      await erase(preparedOf(set))
      for (const each of replacements)
        if (!(await isRenamed(each)) && existsSync(each.to)) await this.assertFits(each.from, each.to, operation)
      const repository = (await hasRestic(operation.signal)) ? await this.snapshots.open(set, operation) : undefined
      const captured = await withLiveCopy(context, set, operation, async (copier): Promise<Capture> => {
        if (repository !== undefined) await this.assertKeepingFits(repository, copier)
        operation.report({ step: 'stopping the app' })
        for (const { name, control } of set.writers) await control.hold(holdOf(name))
        const at = wallClock()
        const { bytes } = await copier.pass({ stillSince: at, ...(repository === undefined && { isDurable: true }) })
        return { at, bytes, pauseMs: 0 }
      })
      const taken: Taken | undefined =
        repository && (await this.snapshots.store(set, repository, { reason: 'restore', captured }, operation))
      const keptAt = taken === undefined ? await this.setAside(set) : undefined
      const undo =
        taken === undefined || plan?.isUndo ? null : { repository: taken.repository.id, snapshot: taken.snapshot.id }
      const journal = {
        apps: set.writers.map(({ name }) => name),
        volumes: [...set.volumes.values()],
        replacements: [...replacements],
        ...(plan && { restored: { generation: plan.generation, undo } }),
      }
      operation.report({ step: 'putting the data in place' })
      await writeJournal(set.work, journal)
      await swap(context, set.work, journal)
      isSwapped = true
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
    await swap(this.context, work, journal)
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

  /** Deletes what has been kept long enough. */
  async expire(work: string | undefined): Promise<void> {
    const isOlder = async (path: string, ms: number): Promise<boolean> =>
      Date.now() - ((await unlessMissing(stat(path)))?.ctimeMs ?? 0) > ms
    if (work !== undefined)
      return (await isOlder(preparedOf({ work }), PREPARED_MS)) ? clearIncoming({ work }) : undefined
    const root = asideRoot(this.context)
    for (const name of (await unlessMissing(readdir(root))) ?? [])
      if (await isOlder(join(root, name), KEPT_ASIDE_MS)) await erase(join(root, name))
  }

  /** restic stores at most what has changed since the last snapshot. That is all of it, if there is none. */
  private async assertKeepingFits(repository: Repository, copier: Copier): Promise<void> {
    const isFirst = !repository.catalog.snapshots.some(({ kind }) => kind === 'files')
    await assertRoom(this.context, repository.path, isFirst ? (await copier.pass({ stillSince: null })).bytes : 0)
  }

  /** For data that is copied into place, since it is on another disk. */
  private async assertFits(from: string, to: string, { signal }: Operation): Promise<void> {
    await assertRoom(this.context, to, (await diskUse(from, signal)) - (await diskUse(to, signal)))
  }

  private async setAside(set: DataSet): Promise<string> {
    const path = join(await makeDirectory(asideRoot(this.context)), `${set.lead.name}-${new Date().toISOString()}`)
    await rename(stagingOf(set), path)
    await dropStaging(set)
    return path
  }
}

async function diskUse(path: string, signal: AbortSignal): Promise<number> {
  let kibibytes = 0
  // It also fails if a file vanishes while it looks.
  await run({ name: 'du', command: ['du', '-sk', '--', path], signal }, line => {
    kibibytes ||= Number.parseInt(line, 10)
  }).catch(() => undefined)
  return 1024 * kibibytes
}

// Copies a data set as it is at one instant into its staging directory, which is kept so that the next copy is quick.
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { FleetError, type Millis, settings, toFleetError } from '../../protocol/index.ts'
import { erase } from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import { diskError } from '../base/state/index.ts'
import { unlessAborted } from '../base/time-limit.ts'
import type { DataContext } from './context.ts'
import { type Copier, destinationAt, withCopier } from './copy/copier.ts'
import { type DataApp, type DataSet, rootsOf } from './data-set.ts'
import type { Operation } from './operations.ts'
import { readJournal } from './restore/swap.ts'

/** In a snapshot, beside `apps` and `volumes`. */
export const NOTES = 'fleetd-notes'
const LIVE_PASSES = 3
/** Another pass before the pause is not worth its time if the last one read less than this. */
const FEW_BYTES = 16 * 1024 * 1024
const PAUSES = 3
/** File times lag behind the clock by up to this much. */
const CLOCK_TICK_MS = 10
const DEFAULT_MAX_PAUSE_MS = settings.snapshotsSchema.parse({}).maxPause

export interface Capture {
  readonly at: Millis
  readonly bytes: number
  readonly pauseMs: number
}

export const stagingOf = ({ work }: Pick<DataSet, 'work'>): string => join(work, 'staging')

export async function makeDirectory(path: string): Promise<string> {
  await mkdir(path, { recursive: true, mode: 0o700 }).catch(error => {
    throw diskError(error, path)
  })
  return path
}

export async function dropStaging(set: Pick<DataSet, 'work'>): Promise<void> {
  await erase(join(set.work, 'known'))
  await erase(stagingOf(set))
}

/** Makes passes for as long as each leaves much less for the next. */
export async function copyWhileRunning(copier: Copier, { report }: Operation): Promise<void> {
  for (let passes = 0, before = Number.POSITIVE_INFINITY; passes < LIVE_PASSES; passes++) {
    const step = passes === 0 ? 'copying the data' : 'copying what has changed'
    report({ step })
    const { changedBytes } = await copier.pass({ stillSince: null }, bytes => report({ step, bytes }))
    if (changedBytes < FEW_BYTES || changedBytes > before / 2) break
    before = changedBytes
  }
}

/** Gives `work` a copying process that has copied the data while the apps ran. */
export async function withLiveCopy<T>(
  context: DataContext,
  set: DataSet,
  { signal, report }: Operation,
  work: (copier: Copier) => Promise<T>,
): Promise<T> {
  if ((await readJournal(set.work)) !== undefined)
    throw new FleetError('conflict', 'a restore has replaced only a part of the data so far')
  const staging = await makeDirectory(stagingOf(set))
  const [roots, to] = [await rootsOf(set), await destinationAt(context, staging)]
  const job = { type: 'mirror', roots, to, memory: join(set.work, 'known'), notes: join(staging, NOTES) } as const
  try {
    return await withCopier(context, job, signal, async copier => {
      await copyWhileRunning(copier, { signal, report })
      return work(copier)
    })
  } catch (error) {
    if (toFleetError(error).code === 'no-space') await dropStaging(set)
    throw error
  }
}

/** Pauses the apps one after another, and resumes them all by the time that the first pause has lasted `limitMs`. */
function whilePaused<T>(
  apps: readonly DataApp[],
  limitMs: number,
  work: (limit: AbortSignal) => Promise<T>,
): Promise<T> {
  const from = (at: number, limits: AbortSignal[]): Promise<T> =>
    at === apps.length
      ? work(AbortSignal.any(limits))
      : apps[at]!.control.whilePaused(limitMs, limit => from(at + 1, [...limits, limit]))
  return from(0, [])
}

/** Makes the last pass in a pause. */
export async function finishPaused(set: DataSet, copier: Copier, { report }: Operation): Promise<Capture> {
  const limitMs = set.settings?.snapshots.maxPause ?? DEFAULT_MAX_PAUSE_MS
  for (let pauses = 1; ; pauses++) {
    report({ step: 'copying the rest, with the app paused' })
    const began = performance.now()
    const { at, pass, result } = await whilePaused(set.writers, limitMs, async limit => {
      const at = wallClock()
      await sleep(CLOCK_TICK_MS)
      const pass = copier.pass({ stillSince: at })
      const result = await unlessAborted(pass, limit)
      return { at, pass, result: limit.aborted ? undefined : result }
    })
    const pauseMs = Math.round(performance.now() - began)
    if (result?.changing === null) return { at, bytes: result.bytes, pauseMs }
    // A pass that is cut short would make the next attempt read everything again.
    await pass
    if (result === undefined)
      throw new FleetError(
        'timeout',
        `copying the last changes took ${Math.round(performance.now() - began)} ms, and the app may be paused for ${limitMs} ms; raise data.snapshots.maxPause, or use data.dump`,
      )
    if (pauses === PAUSES)
      throw new FleetError(
        'conflict',
        `${result.changing} changed while the app was paused, so something else writes to it`,
      )
  }
}

export const capture = (context: DataContext, set: DataSet, operation: Operation): Promise<Capture> =>
  withLiveCopy(context, set, operation, copier => finishPaused(set, copier, operation))

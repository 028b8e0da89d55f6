// Puts unpacked data in place while its apps are held. A journal lets the next daemon finish what this one began.
import { existsSync } from 'node:fs'
import { lstat, mkdir, rename, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import * as z from 'zod'
import { fields } from '../../../protocol/index.ts'
import { erase } from '../../../rollout/index.ts'
import { PLAIN_FILES, readRecord, syncDirectory, writeDurably } from '../../base/state/index.ts'
import { isBelow, readMounts, StackData } from '../../host/drivers/index.ts'
import type { DataContext } from '../context.ts'
import { destinationAt, withCopier } from '../copy/copier.ts'
import { assertNoLink, type Replacement } from './layout.ts'

const JOURNAL = 'journal.json'
const RESTORED = 'restored.json'

const restoredSchema = z.object({
  generation: fields.counter,
  /** Files are `replaced` and perhaps `undone` again. A dump is `loading` until it is `loaded`. */
  state: z.enum(['replaced', 'undone', 'loading', 'loaded']),
  /** The snapshot of the data from before. */
  before: z.object({ repository: fields.repositoryId, snapshot: fields.digest }).nullable(),
})
/** The last restore that a plan asked for. */
export type Restored = z.infer<typeof restoredSchema>

const journalSchema = z.object({
  apps: z.array(fields.label),
  /** The paths of the stack's volumes. */
  volumes: z.array(z.string()),
  replacements: z.array(z.object({ from: z.string(), to: z.string() })),
  restored: restoredSchema.optional(),
})
export type Journal = z.infer<typeof journalSchema>

/** Holds what a swap has taken out of use. */
export const replacedOf = (work: string): string => join(work, 'replaced')

export const readJournal = (work: string): Promise<Journal | undefined> =>
  readRecord(PLAIN_FILES, join(work, JOURNAL), journalSchema, "check the app's data")

export const readRestored = (work: string): Promise<Restored | undefined> =>
  readRecord(PLAIN_FILES, join(work, RESTORED), restoredSchema, "check the app's data")

export const writeRestored = (work: string, restored: Restored): Promise<void> =>
  writeDurably(join(work, RESTORED), JSON.stringify(restored))

/** From here on, the swap only goes forward. */
export const writeJournal = (work: string, journal: Journal): Promise<void> =>
  writeDurably(join(work, JOURNAL), JSON.stringify(journal))

/** Whether a rename can do it: a disk may be mounted at or below the data. */
export async function isRenamed({ from, to }: Replacement): Promise<boolean> {
  let parent = dirname(to)
  while (!existsSync(parent)) parent = dirname(parent)
  const mounts = await readMounts()
  const mountOf = (path: string): string | undefined =>
    mounts
      .map(({ point }) => point)
      .filter(point => path === point || isBelow(path, point))
      .sort()
      .at(-1)
  const [ours, theirs] = [await lstat(from), await lstat(parent)]
  return ours.dev === theirs.dev && mountOf(from) === mountOf(to) && !mounts.some(({ point }) => isBelow(point, to))
}

async function replace(context: DataContext, work: string, replacement: Replacement, at: number): Promise<void> {
  const { from, to } = replacement
  if (!existsSync(from)) return
  await assertNoLink(dirname(to))
  await mkdir(dirname(to), { recursive: true, mode: 0o755 })
  const old = join(replacedOf(work), `${at}`)
  await mkdir(dirname(old), { recursive: true, mode: 0o700 })
  if (await isRenamed(replacement)) {
    await erase(old)
    if (await lstat(to).catch(() => undefined)) await rename(to, old)
    await rename(from, to)
  } else {
    // The app is stopped, and the data must be whole, so the reserve may be used.
    const destination = { ...(await destinationAt(context, dirname(to))), reserveBytes: 0 }
    const job = { type: 'mirror', roots: { [basename(to)]: from }, to: destination } as const
    await withCopier(context, job, context.signal, copier => copier.pass({ stillSince: null, isDurable: true }))
    await rename(from, old)
  }
  for (const directory of [dirname(to), dirname(from)]) await syncDirectory(directory)
}

/** Carries out a journal. It can be repeated. The apps stay held. */
export async function swap(
  context: DataContext,
  work: string,
  { apps, volumes, replacements, restored }: Journal,
): Promise<void> {
  for (const [at, replacement] of replacements.entries()) await replace(context, work, replacement, at)
  for (const volume of volumes) await new StackData(dirname(dirname(volume))).forgetFiles(basename(volume))
  for (const app of apps) await context.drivers.get(app)?.dataControl?.replaced()
  if (restored !== undefined) await writeRestored(work, restored)
  await rm(join(work, JOURNAL))
  await syncDirectory(work)
}

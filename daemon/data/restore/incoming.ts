// The directories of a restore, below a data set's `work`, and the data that is kept aside.
import { readdir, readFile, rename, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { SnapshotSource, Use } from '../../../protocol/index.ts'
import { erase } from '../../../rollout/index.ts'
import { unlessMissing } from '../../base/state/index.ts'
import { makeDirectory } from '../capture.ts'
import type { DataContext } from '../context.ts'
import { type DataSet, workRoot } from '../data-set.ts'
import { readJournal, replacedOf } from './swap.ts'

const KEPT_ASIDE_MS = 7 * 24 * 3_600_000
/** How long a snapshot that was unpacked for a plan waits for that plan. */
const PREPARED_MS = 24 * 3_600_000

type Work = Pick<DataSet, 'work'>

export const incomingOf = ({ work }: Work): string => join(work, 'incoming')
export const tarFileOf = ({ work }: Work): string => join(work, 'import.tar')
const preparedOf = ({ work }: Work): string => join(work, 'prepared')
const asideRoot = (context: DataContext): string => join(dirname(workRoot(context)), '.aside')

/** Leaves what an unfinished swap needs. */
export async function clearIncoming(set: Work): Promise<void> {
  if ((await readJournal(set.work)) === undefined)
    for (const path of [preparedOf(set), incomingOf(set), replacedOf(set.work), tarFileOf(set)]) await erase(path)
}

const markOf = ({ repository, snapshot }: SnapshotSource): string => `${repository} ${snapshot}\n`

/** Notes which snapshot is unpacked, and what a key must be allowed to deploy in order to use it. */
export const markPrepared = (set: Work, source: SnapshotSource, uses: readonly Use[]): Promise<void> =>
  writeFile(preparedOf(set), markOf(source) + JSON.stringify(uses))

export const unmarkPrepared = (set: Work): Promise<void> => erase(preparedOf(set))

/** Undefined unless this snapshot is unpacked. */
export async function usesOfPrepared(set: Work, source: SnapshotSource): Promise<Use[] | undefined> {
  const text = await unlessMissing(readFile(preparedOf(set), 'utf8'))
  return text?.startsWith(markOf(source)) && text.endsWith(']')
    ? JSON.parse(text.slice(markOf(source).length))
    : undefined
}

const isOlder = async (path: string, ms: number): Promise<boolean> =>
  Date.now() - ((await unlessMissing(stat(path)))?.ctimeMs ?? 0) > ms

export async function expireIncoming(set: Work): Promise<void> {
  if (await isOlder(preparedOf(set), PREPARED_MS)) await clearIncoming(set)
}

/** Returns a path whose content is kept for a week. */
export const newAside = async (context: DataContext, app: string): Promise<string> =>
  join(await makeDirectory(asideRoot(context)), `${app}-${new Date().toISOString()}`)

/** Moves a directory to where it stays for a week, and returns that path. */
export async function setAside(context: DataContext, app: string, directory: string): Promise<string> {
  const path = await newAside(context, app)
  await rename(directory, path)
  return path
}

export async function expireAside(context: DataContext): Promise<void> {
  const root = asideRoot(context)
  for (const name of (await unlessMissing(readdir(root))) ?? [])
    if (await isOlder(join(root, name), KEPT_ASIDE_MS)) await erase(join(root, name))
}

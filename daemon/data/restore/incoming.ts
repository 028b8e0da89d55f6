// The directories of a restore, below a data set's `work`.
import { readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { SnapshotSource, Use } from '../../../protocol/index.ts'
import { erase } from '../../../rollout/index.ts'
import { unlessMissing } from '../../base/state/index.ts'
import type { DataSet } from '../data-set.ts'
import { readJournal, replacedOf } from './swap.ts'

/** How long a snapshot that was unpacked for a plan waits for that plan. */
const PREPARED_MS = 24 * 3_600_000

type Work = Pick<DataSet, 'work'>

export const incomingOf = ({ work }: Work): string => join(work, 'incoming')
export const tarFileOf = ({ work }: Work): string => join(work, 'import.tar')
const preparedOf = ({ work }: Work): string => join(work, 'prepared')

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

export const isOlder = async (path: string, ms: number): Promise<boolean> =>
  Date.now() - ((await unlessMissing(stat(path)))?.ctimeMs ?? 0) > ms

export async function expireIncoming(set: Work): Promise<void> {
  if (await isOlder(preparedOf(set), PREPARED_MS)) await clearIncoming(set)
}

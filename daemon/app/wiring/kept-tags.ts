import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import { decode, encode, recordSchema } from '../../../protocol/index.ts'
import type { DataDir } from '../../base/state/index.ts'
import type { Labels } from '../../cluster/trust/index.ts'
import { changedTags, DEFAULT_LABELS } from '../../config/index.ts'
import type { Ground } from './context.ts'

const FILE = 'tags'
type Tags = Readonly<Record<string, string>>
/** What the configuration said when they were changed by hand, and what came of it. */
const schema = z.tuple([recordSchema.shape.tags, recordSchema.shape.tags])

/** The tags that this node has: those that somebody has changed by hand stay as they are, but where the configuration says differently since. Throws `corrupt` naming the file. */
export async function recallTags(store: Pick<DataDir, 'readFile' | 'writeDurably'>, configured: Tags): Promise<Tags> {
  const bytes = await store.readFile(FILE)
  if (bytes === undefined) return configured
  const [before, tags] = schema.parse(decode(bytes, Number.MAX_SAFE_INTEGER))
  const now = changedTags(before, configured, tags)
  // What the configuration has overruled once does not come back when that says again what it said.
  if (!isDeepStrictEqual(before, configured)) await keepTags(store, configured, now)
  return now
}

/** On disk when it resolves. */
export const keepTags = (store: Pick<DataDir, 'writeDurably'>, configured: Tags, tags: Tags): Promise<void> =>
  store.writeDurably(FILE, encode([configured, tags]))

/** This host's labels as its record has them or, for programs that start before it has rejoined its fleet, will have them. */
export async function boundLabels({ roster, trust, present, dataDir }: Ground): Promise<Labels> {
  if (roster.members() !== undefined || trust.authority() === undefined) return present.labels
  return trust.bound({ ...present.labels, tags: await recallTags(dataDir, present.labels.tags) }, DEFAULT_LABELS)
}

// Validation of a host's tags. Tags whose keys fleetd 0.1 would reject are sent in a separate field, `extendedTags`.
import * as z from 'zod'
import { FleetError } from '../errors.ts'
import { LIMITS } from '../limits.ts'
import { tags } from './fields.ts'

type TagMap = Readonly<Record<string, string>>

const bytesOf = (all: TagMap): number => Buffer.byteLength(Object.entries(all).flat().join(''))

/** Validates the tags to set on a host. Tags received from peers are bounded by the record's size limit instead. */
export const hostTags = tags.refine(all => bytesOf(all) <= LIMITS.tagBytes, {
  error: ({ input }) =>
    `keys and values take ${bytesOf(input as TagMap)} bytes together, over the limit of ${LIMITS.tagBytes}; ` +
    'remove or shorten some tags',
})

/** Validates a host's complete set of tags. Throws `bad-input` if a tag is invalid or the set is too large. */
export function assertHostTags(all: TagMap): void {
  const issue = hostTags.safeParse(all).error?.issues[0]
  if (issue === undefined) return
  const why = issue.code === 'invalid_key' ? issue.issues[0]!.message : issue.message
  const subject = issue.path.length === 0 ? "this host's tags" : `tag ${JSON.stringify(issue.path[0]).slice(0, 80)}`
  throw new FleetError('bad-input', `${subject}: ${why}`)
}

/**
 * Matches the tag keys that fleetd 0.1 accepts. That version rejects a statement with any other key in `tags`, but
 * ignores unknown fields, so the other tags are sent in `extendedTags`.
 */
const BASIC_KEY = /^[A-Za-z0-9_.-]+$/

const pick = (all: TagMap, isBasic: boolean): TagMap =>
  Object.fromEntries(Object.entries(all).filter(([key]) => BASIC_KEY.test(key) === isBasic))

export const basicTagsOf = (all: TagMap = {}): TagMap => pick(all, true)
/** The tags that fleetd 0.1 cannot see, such as `aws:zone`. */
export const extendedTagsOf = (all: TagMap = {}): TagMap => pick(all, false)

/** Prepares a body for signing by moving the tags that fleetd 0.1 would reject to `extendedTags`. */
export function splitTags<T extends { tags?: TagMap | undefined }>(body: T): T {
  const extendedTags = extendedTagsOf(body.tags)
  return Object.keys(extendedTags).length === 0 ? body : { ...body, tags: basicTagsOf(body.tags), extendedTags }
}

/** A zod transform that undoes `splitTags`, merging `extendedTags` back into `tags`. */
export function joinTags<T extends { tags?: TagMap | undefined; extendedTags?: TagMap | undefined }>(
  { extendedTags, ...body }: T,
  context: z.RefinementCtx,
): Omit<T, 'extendedTags'> {
  if (extendedTags === undefined) return body
  const all = { ...extendedTagsOf(extendedTags), ...body.tags }
  if (Object.keys(all).length <= LIMITS.tags) return { ...body, tags: all }
  context.addIssue({ code: 'custom', path: ['tags'], message: `expected at most ${LIMITS.tags} tags` })
  return z.NEVER
}

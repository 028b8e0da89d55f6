// The rules for a host's tags, and how statements carry the keys that fleetd 0.1 would reject.
import * as z from 'zod'
import { FleetError } from '../errors.ts'
import { LIMITS } from '../limits.ts'
import { tags } from './fields.ts'

type TagMap = Readonly<Record<string, string>>

const bytesOf = (all: TagMap): number => Buffer.byteLength(Object.entries(all).flat().join(''))

/** Tags that a host may be given. What peers send is limited by the size of a record instead. */
export const hostTags = tags.refine(all => bytesOf(all) <= LIMITS.tagBytes, {
  error: ({ input }) =>
    `keys and values take ${bytesOf(input as TagMap)} bytes together, over the limit of ${LIMITS.tagBytes}; ` +
    'remove or shorten some tags',
})

/** Throws `bad-input` unless a host may have all these tags at once. */
export function assertHostTags(all: TagMap): void {
  const issue = hostTags.safeParse(all).error?.issues[0]
  if (issue === undefined) return
  const why = issue.code === 'invalid_key' ? issue.issues[0]!.message : issue.message
  const subject = issue.path.length === 0 ? "this host's tags" : `tag ${JSON.stringify(issue.path[0]).slice(0, 80)}`
  throw new FleetError('bad-input', `${subject}: ${why}`)
}

/** fleetd 0.1 rejects a whole statement for any other key in `tags`, but ignores fields that it does not know. */
const BASIC_KEY = /^[A-Za-z0-9_.-]+$/

const pick = (all: TagMap, isBasic: boolean): TagMap =>
  Object.fromEntries(Object.entries(all).filter(([key]) => BASIC_KEY.test(key) === isBasic))

export const basicTagsOf = (all: TagMap = {}): TagMap => pick(all, true)
/** The tags that fleetd 0.1 cannot see, such as `aws:zone`. */
export const extendedTagsOf = (all: TagMap = {}): TagMap => pick(all, false)

/** A body as it is signed: the tags that 0.1 would reject move to `extendedTags`. */
export function splitTags<T extends { tags?: TagMap | undefined }>(body: T): T {
  const extendedTags = extendedTagsOf(body.tags)
  return Object.keys(extendedTags).length === 0 ? body : { ...body, tags: basicTagsOf(body.tags), extendedTags }
}

/** Undoes `splitTags` in a transform. */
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

import * as z from 'zod'
import { openEnum } from '../codec/newer.ts'
import type { Address, Digest, Millis, NodeId, PublicKey } from '../identity/ids.ts'
import { LIMITS } from '../limits.ts'

// Field schemas shared by the statements. They turn untrusted text into branded types.

/** Brands a schema's type with a cast. A zod transform would make parsing a roster about 50% slower. */
const branded = <T>(schema: z.ZodType): z.ZodType<T> => schema as z.ZodType<T>

/**
 * A string that must match `pattern`. A mismatch aborts validation, so refinements on the enclosing schema see only
 * valid values.
 */
const matching = <T>(pattern: RegExp, error: string): z.ZodType<T> =>
  branded(z.string().regex(pattern, { error, abort: true }))

export const digest = matching<Digest>(/^[0-9a-f]{64}$/, 'expected a digest')
export const publicKey = matching<PublicKey>(/^[0-9a-f]{64}$/, 'expected a public key')
/** Names a repository of snapshots. */
export const repositoryId = z.string().regex(/^[0-9a-f]{32}$/, 'expected the id of a repository')
export const nodeId = matching<NodeId>(/^12D3Koo[1-9A-HJ-NP-Za-km-z]{45}$/, 'expected a node id')
/** A non-negative integer. zod's `int` allows only safe integers. */
export const counter = z.number().int().nonnegative()
export const time = branded<Millis>(z.number().int({ abort: true }).nonnegative({ abort: true }))
export const address = z
  .string()
  .min(1)
  .max(256)
  .startsWith('/', 'expected a multiaddr')
  .transform(text => text as Address)
export const bytes = (max: number) =>
  z.custom<Uint8Array>(value => value instanceof Uint8Array && value.byteLength <= max, `expected at most ${max} bytes`)
/** The name of a node, zone, group or layer. It fits in one or two DNS labels and needs no quoting in a shell. */
export const label = z
  .string()
  .max(LIMITS.name)
  .regex(/^[A-Za-z0-9](?:[A-Za-z0-9._-]*[A-Za-z0-9])?$/, 'expected letters, digits, dot, dash or underscore')
/** A repository name per the OCI distribution-spec ("Pulling manifests"), limited to the length of other names. */
export const repository = z
  .string()
  .max(LIMITS.name)
  .regex(
    /^[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*(?:\/[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*)*$/,
    'expected a repository: lower-case letters and digits, separated by dot, dash, underscore or slash',
  )
/** A tag of the OCI distribution-spec. */
export const tag = z.string().regex(/^[A-Za-z0-9_][A-Za-z0-9._-]{0,127}$/, 'expected a tag')
/** A registry reference: a tag, or a digest in the form `sha256:HEX`. */
export const reference = z.union([tag, z.string().regex(/^sha256:[0-9a-f]{64}$/, 'expected a tag or a digest')])
export const reason = z.string().max(LIMITS.reason)
export const tags = z
  .record(
    z
      .string()
      .regex(/^[A-Za-z0-9_.:/@+-]+$/, 'expected letters, digits or any of _ . - : / @ +')
      .max(LIMITS.tagKey, `expected a key of at most ${LIMITS.tagKey} characters`),
    z.string().max(LIMITS.tagValue, `expected at most ${LIMITS.tagValue} characters`),
  )
  .refine(record => Object.keys(record).length <= LIMITS.tags, `expected at most ${LIMITS.tags} tags`)

/** A record of at most `max` entries. The count is checked before any entry is validated. */
export const recordOf = <K extends z.core.$ZodRecordKey, V extends z.ZodType>(key: K, value: V, max: number) =>
  z
    .custom<z.core.$InferZodRecordInput<K, V>>(
      given => typeof given === 'object' && given !== null && Object.keys(given).length <= max,
      `expected at most ${max} entries`,
    )
    .pipe(z.record(key, value))

/** A node's expected availability. An intermittent node may be offline without counting as failed. */
export const knownClass = z.enum(['cloud', 'physical', 'intermittent'])
/** A node class in a statement. An unknown class from a newer fleetd is treated like `cloud`. */
export const nodeClass = openEnum(knownClass)
export type NodeClass = z.infer<typeof nodeClass>

const LONG_LIST = 128

/**
 * Speeds up the schema of a list with one element per host. Long lists use a compiled parser, which is several times as
 * fast. The parser is compiled when the first long list arrives, so a small fleet never pays the compilation cost.
 */
export function fastIfLong<T extends z.ZodArray>(list: T): T {
  let compiled: T | undefined
  return z.withParser(list, input => {
    if (!Array.isArray(input) || input.length < LONG_LIST) return z.INVALID
    compiled ??= z.compile(list)
    return compiled.safeParse(input).data ?? z.INVALID
  })
}

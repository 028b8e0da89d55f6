// The sessions of `fleetctl run`, `exec`, `jobs run` and `data`, between fleetctl and the app's host. The daemon in between
// may belong to another group and must not see secrets, so it only relays a TLS connection. Both ends authenticate with
// their keys inside that connection.
import { createHash } from 'node:crypto'
import * as lengthPrefixed from 'it-length-prefixed'
import * as z from 'zod'
import { dataProgressSchema, dataResultSchema } from '../api/data.ts'
import { problemSchema } from '../api/problem.ts'
import { decode, encode } from '../codec/codec.ts'
import { check, issueText } from '../codec/schema.ts'
import { FleetError } from '../errors.ts'
import { LIMITS } from '../limits.ts'
import { bytes } from '../statements/fields.ts'
import { runResultSchema } from '../statements/run.ts'

/**
 * The session's TLS options. The pre-shared key is not secret: it turns TLS 1.3 into an unauthenticated Diffie-Hellman
 * exchange that needs no certificate. Each end then authenticates by signing the connection's TLS exporter value, so a
 * man in the middle cannot reuse the signatures.
 */
export const RUN_TLS = {
  minVersion: 'TLSv1.3',
  ciphers: 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256',
  ca: [] as string[],
} as const
export const RUN_PSK = { identity: 'fleetd/run/1', psk: createHash('sha256').update('fleetd/run/1').digest() }

/** The host sends a message at least this often, so that both ends notice a lost connection. */
export const RUN_HEARTBEAT_MS = 2_000
export const MAX_RUN_DATA_BYTES = 64 * 1024
const MAX_MESSAGE_BYTES = 4 * MAX_RUN_DATA_BYTES

const proof = z.string().max(256)
const data = bytes(MAX_RUN_DATA_BYTES)
const cells = z.number().int().min(0).max(65_535)
const size = { rows: cells, columns: cells }

/** The requests that carry a `RUN_ORDER`, an `EXEC_ORDER` and a `JOB_ORDER`. */
const START_TYPES = ['start', 'start-exec', 'start-job'] as const

export const runRequestSchema = z.discriminatedUnion('type', [
  z.object({
    type: z.enum(START_TYPES),
    order: bytes(LIMITS.runOrder),
    proof,
    terminal: z.object({ ...size, name: z.string().regex(/^[\w.+-]{1,64}$/) }).nullable(),
  }),
  /** `key` is that of the order's repository, which an operator can supply if too few hosts are left to. */
  z.object({ type: z.literal('start-data'), order: bytes(LIMITS.runOrder), proof, key: bytes(64).nullable() }),
  z.object({ type: z.literal('stdin'), data }),
  z.object({ type: z.literal('end-of-input') }),
  z.object({ type: z.literal('resize'), ...size }),
])
export type RunRequest = z.infer<typeof runRequestSchema>
export type StartType = (typeof START_TYPES)[number]

export const runReplySchema = z.discriminatedUnion('type', [
  z.object({ type: z.literal('hello'), proof }),
  z.object({ type: z.literal('started') }),
  z.object({ type: z.enum(['stdout', 'stderr']), data }),
  z.object({ type: z.literal('heartbeat') }),
  z.object({ type: z.literal('ended'), result: runResultSchema }),
  z.object({ type: z.literal('progress'), progress: dataProgressSchema }),
  z.object({ type: z.literal('done'), result: dataResultSchema }),
  z.object({ type: z.literal('problem'), problem: problemSchema }),
])
export type RunReply = z.infer<typeof runReplySchema>

export const runFrame = (message: RunRequest | RunReply): Uint8Array =>
  lengthPrefixed.encode.single(encode(message), { maxDataLength: MAX_MESSAGE_BYTES }).subarray()

/** Splits stream data into pieces that each fit in one message. */
export function* runData(piece: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < piece.byteLength; at += MAX_RUN_DATA_BYTES) yield piece.subarray(at, at + MAX_RUN_DATA_BYTES)
}

/** Decodes and validates a stream of length-prefixed messages. Throws `corrupt` at an invalid message. */
export async function* runMessages<T>(source: AsyncIterable<Uint8Array>, schema: z.ZodType<T>): AsyncGenerator<T> {
  for await (const frame of lengthPrefixed.decode(source, { maxDataLength: MAX_MESSAGE_BYTES })) {
    const parsed = check(schema, decode(frame.subarray(), MAX_MESSAGE_BYTES))
    if (!parsed.success) throw new FleetError('corrupt', `invalid message in a run session: ${issueText(parsed.issue)}`)
    yield parsed.data
  }
}

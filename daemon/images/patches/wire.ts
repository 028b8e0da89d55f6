import * as z from 'zod'
import { check, decode, encode, FleetError, fields } from '../../../protocol/index.ts'
import { MAX_ENCODED_WINDOW_BYTES, MAX_WINDOW_CHUNKS } from '../../../rollout/index.ts'

/** The patch RPCs: `open` negotiates a base image, and `read` fetches a piece of a patch window. */
export const SERVICE = { open: 'patch', read: 'patch-read' } as const

export const MAX_BASES = 4
export const MAX_RELAYS = 32
export const MAX_PIECE_BYTES = 512 * 1024
const MAX_MESSAGE_BYTES = MAX_PIECE_BYTES + 32 * 1024

const count = z.number().int().nonnegative()

function message<T>(schema: z.ZodType<T>) {
  return {
    encode: (value: T): Uint8Array => encode(value),
    /** Decodes and validates a message. Throws `corrupt` or `too-large`. */
    decode(bytes: Uint8Array): T {
      const parsed = check(schema, decode(bytes, MAX_MESSAGE_BYTES))
      if (!parsed.success) throw new FleetError('corrupt', 'malformed image patch message')
      return parsed.data
    },
  }
}

/**
 * Requests a patch. `bases` lists the receiver's images to diff against, best first. `scarce` means that the link is
 * rate-limited or metered.
 */
export const openRequest = message(
  z.object({ image: fields.digest, bases: z.array(fields.digest).max(MAX_BASES), scarce: z.boolean() }),
)

/** Gives the chosen base image. `relays` lists peers that requested the same patch earlier and can forward it. */
export const openResponse = message(z.object({ base: fields.digest, relays: z.array(fields.nodeId).max(MAX_RELAYS) }))

/**
 * Requests a byte range of one window (a separately compressed step) of a patch. `patch` is the `patchId`. A `length`
 * of 0 requests only the window's metadata.
 */
export const readRequest = message(
  z.object({ patch: z.string().max(64), window: count, offset: count, length: count.max(MAX_PIECE_BYTES) }),
)

/**
 * A piece of a window, or `pending` if the window is not ready yet. `targets` are run-length encoded chunk positions.
 */
export const readResponse = message(
  z.union([
    z.enum(['pending', 'end']),
    z.object({
      size: count.min(1).max(MAX_ENCODED_WINDOW_BYTES),
      targets: z.array(count).max(2 * MAX_WINDOW_CHUNKS),
      bytes: z.custom<Uint8Array>(value => value instanceof Uint8Array),
    }),
  ]),
)

export const patchId = (image: string, base: string): string => image.slice(0, 16) + base.slice(0, 16)

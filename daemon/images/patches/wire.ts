import * as z from 'zod'
import { fields } from '../../../protocol/index.ts'
import { MAX_ENCODED_WINDOW_BYTES, MAX_WINDOW_CHUNKS } from '../../../rollout/index.ts'
import { defineRpc, message } from '../../network/rpc/define.ts'

export const MAX_BASES = 4
export const MAX_RELAYS = 32
export const MAX_PIECE_BYTES = 512 * 1024
const MAX_MESSAGE_BYTES = MAX_PIECE_BYTES + 32 * 1024

const count = z.number().int().nonnegative()

const openRequest = z.object({
  image: fields.digest,
  bases: z.array(fields.digest).max(MAX_BASES),
  scarce: z.boolean(),
})
const openResponse = z.object({ base: fields.digest, relays: z.array(fields.nodeId).max(MAX_RELAYS) })
/**
 * Requests a patch. `bases` lists the receiver's images to diff against, best first. `scarce` means that the link is
 * rate-limited or metered. The response gives the chosen base image. Its `relays` are peers that requested the same
 * patch earlier and can forward it.
 */
export const OPEN = defineRpc('patch', {
  request: message(openRequest, MAX_MESSAGE_BYTES),
  response: message(openResponse, MAX_MESSAGE_BYTES),
})

const readRequest = z.object({
  patch: z.string().max(64),
  window: count,
  offset: count,
  length: count.max(MAX_PIECE_BYTES),
})
const readResponse = z.union([
  z.enum(['pending', 'end']),
  z.object({
    size: count.min(1).max(MAX_ENCODED_WINDOW_BYTES),
    targets: z.array(count).max(2 * MAX_WINDOW_CHUNKS),
    bytes: z.custom<Uint8Array>(value => value instanceof Uint8Array),
  }),
])
/**
 * Requests a byte range of one window of a patch. `patch` is the `patchId`. A `length` of 0 requests only the window's
 * metadata. The response is a piece of the window, or `pending` if the window is not ready yet. Its `targets` are
 * run-length encoded chunk positions.
 */
export const READ = defineRpc('patch-read', {
  request: message(readRequest, MAX_MESSAGE_BYTES),
  response: message(readResponse, MAX_MESSAGE_BYTES),
})

export const patchId = (image: string, base: string): string => image.slice(0, 16) + base.slice(0, 16)

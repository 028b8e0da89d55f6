// What the two hosts of a move tell each other.
import type { Duplex } from 'node:stream'
import * as z from 'zod'
import { fields, LIMITS } from '../../../protocol/index.ts'
import { HEADROOM } from '../../../rollout/index.ts'
import type { Channel } from '../../network/index.ts'
import { defineRpc, message } from '../../network/rpc/define.ts'
import type { DataContext } from '../context.ts'
import { pace } from '../repositories/transfer.ts'

const { counter, label } = fields
const MAX_VOLUMES = 1024

/** The first app and the id name a move. */
export const moveRefSchema = z.object({ app: label, id: counter })
export type MoveRef = z.infer<typeof moveRefSchema>

export const contentSchema = z.object({
  id: counter,
  apps: z.array(label).min(1).max(LIMITS.layers),
  stack: label.nullable(),
  /** The names of the stack's volumes that the apps mount. */
  volumes: z.array(z.string().max(255)).max(MAX_VOLUMES),
  /** The apps whose programs have completed, and must not run on the data again. */
  completed: z.array(label).max(LIMITS.layers),
})
export type Content = z.infer<typeof contentSchema>

export const OFFER = defineRpc('move-offer', {
  request: message(contentSchema.extend({ bytes: counter })),
  response: message(z.null()),
})

/** Asked again and again during the move. The answer says whether the new host could start the apps at once. */
export const POLL = defineRpc('move-poll', { request: message(moveRefSchema), response: message(z.boolean()) })

/** Says that the apps have stopped and all their data is sent. */
export const COMMIT = defineRpc('move-commit', { request: message(moveRefSchema), response: message(z.null()) })

/** A channel that starts with a `MoveRef`, and then connects the two copying processes. */
export const COPY_SERVICE = 'move-copy'
export const COPY_HEADER = message(moveRefSchema, 1024)

/** Passes bytes between a channel and a copying process, within the bandwidth limits, until either ends. */
export async function bridge(
  { throttles }: DataContext,
  { channel, frames }: { readonly channel: Channel; readonly frames: AsyncIterator<Uint8Array> },
  socket: Duplex,
  signal: AbortSignal,
): Promise<void> {
  const send = async (): Promise<void> => {
    for await (const piece of socket as AsyncIterable<Buffer>) {
      await pace(throttles.up, channel.peer, piece.length, signal)
      const frame = channel.memory.take(HEADROOM + piece.length).subarray(HEADROOM, HEADROOM + piece.length)
      frame.set(piece)
      await channel.send(frame, HEADROOM)
    }
  }
  const receive = async (): Promise<void> => {
    for (let next = await frames.next(); !next.done; next = await frames.next()) {
      const frame = next.value
      await pace(throttles.down, channel.peer, frame.length, signal)
      await new Promise<void>((resolve, reject) => socket.write(frame, error => (error ? reject(error) : resolve())))
      channel.memory.giveBack(frame)
    }
  }
  // The copying process reports a failure, once it finds its socket closed.
  socket.on('error', () => undefined)
  await Promise.any([send(), receive()].map(each => each.catch(() => undefined)))
  socket.destroy()
  channel.close({ discard: true })
}

import type { Channel } from '../../network/index.ts'
import { encodeMessage, MAX_INDEXES } from './wire.ts'

/**
 * The interval at which batched HAVE messages are sent to all peers. Announcing each chunk separately to ten peers
 * would cost more than transferring the chunks.
 */
const HAVE_INTERVAL_MS = 100
/**
 * How often this node reports its new chunks to a peer that already has them. These HAVE messages are only a keepalive:
 * after 3 s without one, the peer suspects that this node has stopped downloading.
 */
const KEEPALIVE_INTERVAL_MS = 1_000

/** Batches HAVE messages (`has` on the wire) for one peer that downloads from this node. */
export interface HaveSender {
  /**
   * Queues a HAVE for a newly stored chunk. Set `isHeld` if the peer already has the chunk, so that the message can
   * wait longer. Closes the channel if sending fails.
   */
  announce(index: number, isHeld: boolean): void
  close(): void
}

export function createHaveSender(channel: Pick<Channel, 'send' | 'close'>): HaveSender {
  const pending: number[] = []
  let timer: NodeJS.Timeout | undefined
  /** The interval that the timer was set for; 0 while flushing. */
  let within = Number.POSITIVE_INFINITY

  /**
   * Sends the pending HAVEs, awaiting each message. If the peer stops reading, the backlog therefore builds up as chunk
   * indexes instead of encoded frames.
   */
  const flush = async (): Promise<void> => {
    within = 0
    while (pending.length > 0)
      await channel.send(encodeMessage({ type: 'has', indexes: pending.splice(0, MAX_INDEXES) }))
    within = Number.POSITIVE_INFINITY
  }
  return {
    announce(index, isHeld) {
      pending.push(index)
      const every = isHeld ? KEEPALIVE_INTERVAL_MS : HAVE_INTERVAL_MS
      if (within <= every) return
      within = every
      clearTimeout(timer)
      timer = setTimeout(
        () => void flush().catch(() => channel.close()),
        every - (Math.floor(performance.now()) % every),
      )
    },
    close: () => clearTimeout(timer),
  }
}

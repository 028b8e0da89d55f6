import type { Channel } from '../../network/index.ts'
import { encodeMessage, MAX_INDEXES } from './wire.ts'

/** New chunks are told of together, to all peers at one moment and no more often than this: with ten peers, telling each of every chunk costs more than the chunks do. Milliseconds. */
const TELL_EVERY = 100
/** For chunks that the peer has itself. It needs them only as a sign that this node still downloads, which it doubts after 3 s. Milliseconds. */
const AT_LEISURE = 1_000

/** What one peer that downloads from this node is yet to hear of. */
export interface News {
  /** This node has got a chunk just now. `isHeld`: so has the peer. Closes the channel where it cannot be told. */
  tell(index: number, isHeld: boolean): void
  close(): void
}

export function createNews(channel: Pick<Channel, 'send' | 'close'>): News {
  const untold: number[] = []
  let timer: NodeJS.Timeout | undefined
  /** What the timer was set for; 0 while it is being told. */
  let within = Number.POSITIVE_INFINITY

  /** One message at a time: to a peer that does not read, news gather as numbers and not as frames. */
  const flush = async (): Promise<void> => {
    within = 0
    while (untold.length > 0) await channel.send(encodeMessage({ type: 'has', indexes: untold.splice(0, MAX_INDEXES) }))
    within = Number.POSITIVE_INFINITY
  }
  return {
    tell(index, isHeld) {
      untold.push(index)
      const every = isHeld ? AT_LEISURE : TELL_EVERY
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

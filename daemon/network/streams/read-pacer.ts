import { setImmediate } from 'node:timers/promises'
import { yieldIfBusy } from '../../base/round-budget.ts'

/** Delays a connection's incoming frames while the event loop is busy. */
export interface ReadPacer {
  /** Yields to the event loop if it is busy. Await this before handling each incoming frame. */
  wait(): Promise<void> | undefined
  /**
   * Delivers all delayed frames, then calls `close`. libp2p closes a connection as soon as the socket ends, which would
   * otherwise lose the peer's last frames, such as its leave message.
   */
  flushBefore<T>(close: () => Promise<T>): Promise<T>
}

export function createReadPacer(): ReadPacer {
  let isClosing = false
  let resume: (() => void) | undefined
  return {
    wait() {
      const turn = isClosing ? undefined : yieldIfBusy()
      if (turn === undefined) return undefined
      return new Promise(resolve => {
        resume = resolve
        void turn.then(resolve)
      })
    },
    flushBefore(close) {
      isClosing = true
      if (resume === undefined) return close()
      resume()
      return setImmediate().then(close)
    },
  }
}

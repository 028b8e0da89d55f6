import type { OnReadOpts, Socket } from 'node:net'

/** A socket's incoming bytes, delivered by callback. */
export interface Pieces {
  /**
   * Starts passing received data to `take`, and must be called only once. `take` must not retain its argument, and can
   * return false to pause reading until `resume`. `heard` is called at least once in each event loop turn that receives
   * data.
   */
  to(take: (piece: Uint8Array) => boolean, heard: () => void): void
  resume(): void
}

/** The read buffer size. It fits one TLS record, which is the most that Node.js delivers at a time. */
const PIECE = 16 * 1024

/** Reads an existing socket through its stream interface. */
export function piecesOf(socket: Socket): Pieces {
  return {
    to(take, heard) {
      socket.on('data', (piece: Buffer) => {
        heard()
        if (!take(piece)) socket.pause()
      })
    },
    resume: () => void socket.resume(),
  }
}

/**
 * A connection slower than this is read every READ_INTERVAL_MS instead of once per packet. This saves CPU, because each
 * read has a fixed overhead equal to the cost of processing 10 KB of data.
 */
const SLOW_BYTES_PER_MS = 1_300
const READ_INTERVAL_MS = 50
/**
 * The minimum period over which the receive rate is measured. A single event loop turn is too short: even a fast
 * connection delivers little data in one.
 */
const RATE_WINDOW_MS = 20
/** Reads are batched only after this much data has arrived, so that short initial exchanges are not delayed. */
const WARM_UP_BYTES = 512 * 1024

/**
 * Reads a new socket through `onread`, bypassing Node.js streams, which cost several times as much as decryption.
 * Create the socket with `onread`, pass it to `of`, and call `to` before any data arrives.
 */
export function piecesFor(): { readonly onread: OnReadOpts; readonly of: (socket: Socket) => Pieces } {
  let take: (piece: Uint8Array) => boolean = () => true
  let heard = (): void => {}
  let socket: Socket | undefined
  let total = 0
  let windowBytes = 0
  let since = performance.now()
  let checkScheduled = false
  /** The consumer has asked to pause. */
  let full = false
  let paused = false
  const buffer = Buffer.allocUnsafeSlow(PIECE)

  /** Runs after a burst of reads, and pauses the socket briefly if it is slow. */
  const pauseIfSlow = (): void => {
    checkScheduled = false
    const now = performance.now()
    if (now - since < RATE_WINDOW_MS) return
    const slow = windowBytes < SLOW_BYTES_PER_MS * (now - since)
    windowBytes = 0
    since = now
    if (!slow || full || socket === undefined || socket.destroyed) return
    paused = true
    socket.pause()
    // Align the timers, so that all connections wake in the same event loop turn.
    setTimeout(wake, READ_INTERVAL_MS - (Math.floor(performance.now()) % READ_INTERVAL_MS))
  }
  const wake = (): void => {
    paused = false
    if (!full) socket?.resume()
  }
  return {
    onread: {
      buffer,
      callback(length) {
        windowBytes += length
        if (!checkScheduled) {
          heard()
          total += length
          checkScheduled = total > WARM_UP_BYTES
          if (checkScheduled) setImmediate(pauseIfSlow)
        }
        full = !take(length === PIECE ? buffer : buffer.subarray(0, length))
        return !full
      },
    },
    of(made) {
      socket = made
      return {
        to(taker, hearer) {
          take = taker
          heard = hearer
        },
        resume() {
          full = false
          if (!paused) made.resume()
        },
      }
    },
  }
}

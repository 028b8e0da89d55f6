import type { OnReadOpts, Socket } from 'node:net'

/** The bytes that come in over a socket, as they come. */
export interface Pieces {
  /**
   * Gives each piece to `take`, which may not keep it; where that says false, none more comes until `resume`. `heard` is called in each turn of
   * the loop in which any comes, once or more. To be called once.
   */
  to(take: (piece: Uint8Array) => boolean, heard: () => void): void
  resume(): void
}

/** What Node.js gives at a time: a TLS record at most. */
const PIECE = 16 * 1024

/** Of a socket that somebody else has made, as a stream. */
export function piecesOf(socket: Socket): Pieces {
  return {
    to(take, heard) {
      socket.on('data', piece => {
        heard()
        if (!take(piece)) socket.pause()
      })
    },
    resume: () => void socket.resume(),
  }
}

/** A connection that brings less than this is read only every so often: each look costs as much as 10 KB, and a slow link would have one for each of its packets. Bytes a millisecond, milliseconds. */
const PLENTY = 1_300
const LOOK_EVERY = 50
/** What came is judged over this time at least: in one turn of the loop even the fastest connection brings little. Milliseconds. */
const JUDGED = 20
/** Not before so much has come: what is asked and answered first is short, and waited for. Bytes. */
const SETTLED = 512 * 1024

/**
 * Of a socket that is yet to be made with `onread`: past Node.js's streams, whose work for each piece is several times that of decrypting it. Nothing may come before
 * `to` is called; `of` takes the socket that was made.
 */
export function piecesFor(): { readonly onread: OnReadOpts; readonly of: (socket: Socket) => Pieces } {
  let take: (piece: Uint8Array) => boolean = () => true
  let heard = (): void => {}
  let socket: Socket | undefined
  let total = 0
  let lately = 0
  let since = performance.now()
  let looking = false
  /** Whoever takes the pieces has no room. */
  let full = false
  let resting = false
  const buffer = Buffer.allocUnsafeSlow(PIECE)

  /** After all that had arrived was read. */
  const rest = (): void => {
    looking = false
    const now = performance.now()
    if (now - since < JUDGED) return
    const slow = lately < PLENTY * (now - since)
    lately = 0
    since = now
    if (!slow || full || socket === undefined || socket.destroyed) return
    resting = true
    socket.pause()
    // All connections of the process at the same moment: one turn of the loop for all of them.
    setTimeout(wake, LOOK_EVERY - (Math.floor(performance.now()) % LOOK_EVERY))
  }
  const wake = (): void => {
    resting = false
    if (!full) socket?.resume()
  }
  return {
    onread: {
      buffer,
      callback(length) {
        lately += length
        if (!looking) {
          heard()
          total += length
          looking = total > SETTLED
          if (looking) setImmediate(rest)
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
          if (!resting) made.resume()
        },
      }
    },
  }
}

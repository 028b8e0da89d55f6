import { setImmediate as nextTurn } from 'node:timers/promises'
import type {
  Connection,
  ConnectionEncrypter,
  ConnectionProtector,
  MultiaddrConnection,
  SecuredConnection,
} from '@libp2p/interface'
import { connectionField, type Piece } from '../libp2p/patches/index.ts'

/*
 * Limits the CPU and memory that a peer can use before admission. multistream-select and yamux buffer and answer all
 * input without yielding to the event loop, so this module caps and paces the input that they receive.
 */

/** The maximum number of bytes that a peer may send until the Noise handshake ends. The handshake needs about 300. */
export const HANDSHAKE_BYTES = 4 * 1024
/**
 * The maximum number of plaintext bytes that a peer may send between the Noise handshake and admission. Admission needs
 * only one certificate, of at most 4 KiB.
 */
export const ADMISSION_BYTES = 16 * 1024
/** Each read counts as at least this many bytes, so that a peer cannot send endless empty Noise messages. */
const MIN_PIECE_BYTES = 8
/** The number of bytes parsed at a time. At this size, even the most expensive input takes only a few milliseconds. */
const STEP_BYTES = 256
/** The time budget for unadmitted peers in each turn of the event loop. No new work starts once it is spent. */
const SLICE_MS = 10

let sliceStartedAt: number | undefined

/**
 * Resolves when one step of work may run for a peer that has not yet proved its fleet membership. All such peers share
 * SLICE_MS per turn of the event loop.
 */
export async function unadmittedTurn(): Promise<void> {
  do {
    await nextTurn()
    if (sliceStartedAt === undefined) {
      sliceStartedAt = performance.now()
      setImmediate(() => {
        sliceStartedAt = undefined
      })
      return
    }
  } while (performance.now() - sliceStartedAt >= SLICE_MS)
}

export interface Metered {
  readonly source: AsyncIterableIterator<Piece>
  /** Removes the byte limit and stops throttling `source`. */
  lift(): void
}

/** Yields `input` in small, paced steps. Once the total input exceeds `maxBytes`, calls `abort` and throws. */
export function metered(input: AsyncIterable<Piece>, maxBytes: number, abort: (reason: Error) => void): Metered {
  const pieces = input[Symbol.asyncIterator]()
  let lifted = false
  let chargedBytes = 0
  let rest: Uint8Array | undefined

  const step = async (): Promise<IteratorResult<Piece>> => {
    let bytes = rest
    rest = undefined
    if (bytes === undefined) {
      const next = await pieces.next()
      if (next.done === true) return next
      bytes = next.value.subarray()
      chargedBytes += Math.max(bytes.byteLength, MIN_PIECE_BYTES)
    }
    // Wait before checking the limit, because the previous piece may complete admission and lift the limit.
    if (!lifted) await unadmittedTurn()
    if (lifted) return { value: bytes }
    if (chargedBytes > maxBytes) {
      const error = new Error(`the peer sent more than ${maxBytes} bytes before proving fleet membership`)
      abort(error)
      throw error
    }
    if (bytes.byteLength > STEP_BYTES) rest = bytes.subarray(STEP_BYTES)
    return { value: bytes.subarray(0, STEP_BYTES) }
  }
  // Implement the iterator by hand, because a generator would add promises to every read after admission.
  const source: Metered['source'] = {
    [Symbol.asyncIterator]: () => source,
    next: () => (lifted && rest === undefined ? pieces.next() : step()),
  }
  return {
    source,
    lift() {
      lifted = true
    },
  }
}

const inputMeter = connectionField<Metered>('meter')

/** Lifts the limit on a connection's input. */
export const liftInputLimit = (connection: Connection | MultiaddrConnection): void => inputMeter.get(connection)?.lift()

function limitInput(connection: MultiaddrConnection, maxBytes: number): void {
  liftInputLimit(connection)
  const meter = metered(connection.source, maxBytes, reason => connection.abort(reason))
  inputMeter.set(connection, meter)
  Object.assign(connection, { source: meter.source })
}

/** Limits the input of every new connection, direct or relayed, until its Noise handshake is done. */
export function limitedProtector(protector: ConnectionProtector): ConnectionProtector {
  return {
    async protect(raw, options) {
      const connection = await protector.protect(raw, options)
      limitInput(connection, HANDSHAKE_BYTES)
      return connection
    },
  }
}

/** Limits each connection's decrypted input, from the end of the handshake until `liftInputLimit` is called. */
export function limitedEncrypter(encrypter: ConnectionEncrypter): ConnectionEncrypter {
  const limited = (secured: SecuredConnection): SecuredConnection => {
    limitInput(secured.conn, ADMISSION_BYTES)
    return secured
  }
  return {
    ...encrypter,
    secureInbound: (connection, options) => encrypter.secureInbound(connection, options).then(limited),
    secureOutbound: (connection, options) => encrypter.secureOutbound(connection, options).then(limited),
  }
}

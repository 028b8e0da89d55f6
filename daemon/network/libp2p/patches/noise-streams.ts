// After its handshake, Noise passes every message through several queues and generators, which are most of an idle
// daemon's work. It does not expose the session keys, which are needed to do without them.
import type { ConnectionEncrypter, MultiaddrConnection } from '@libp2p/interface'
import type { Uint8ArrayList } from 'uint8arraylist'

export type Piece = Uint8Array | Uint8ArrayList

export interface Duplex {
  source: AsyncIterable<Piece>
  sink(source: AsyncIterable<Piece>): Promise<void>
}

/** The result of a handshake. `decrypt` may write its plaintext into `room`. */
export interface SessionKeys {
  encrypt(plaintext: Piece): Piece
  decrypt(ciphertext: Uint8Array, room: Uint8Array): Piece
}

type RawConnection = Duplex & Pick<MultiaddrConnection, 'timeline'>

interface Internals {
  createSecureConnection(handshake: { unwrap(): RawConnection }, keys: SessionKeys): Promise<Duplex>
}

/**
 * Calls `encrypt` after each handshake, with the object that was passed to Noise. It returns the plaintext side of the
 * connection, or undefined to leave the connection to Noise.
 */
export function interceptEncryption(
  noise: ConnectionEncrypter,
  encrypt: (connection: RawConnection, keys: SessionKeys) => Promise<Duplex> | undefined,
): ConnectionEncrypter {
  const internals = noise as unknown as Internals
  const createSecureConnection = internals.createSecureConnection.bind(noise)
  internals.createSecureConnection = (handshake, keys) => {
    const connection = handshake.unwrap()
    return encrypt(connection, keys) ?? createSecureConnection({ unwrap: () => connection }, keys)
  }
  return noise
}

import {
  createCipheriv,
  createDecipheriv,
  createHash,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  type KeyObject,
  sign,
} from 'node:crypto'
import { type NodeId, nodeIdOf } from '../../../protocol/index.ts'
import { exactReads, field, join, type Pipe, prefixed16, readPrefixed16 } from './wire.ts'

/* Reimplements libp2p's Noise_XX_25519_ChaChaPoly_SHA256, so that any part of a handshake can be corrupted. */

const NONE = Buffer.alloc(0)
const TAG = 16
const MAX_PLAINTEXT = 65_535 - TAG
const SPKI_X25519 = Buffer.from('302a300506032b656e032100', 'hex')

const rawKey = (key: KeyObject): Buffer => key.export({ type: 'spki', format: 'der' }).subarray(-32)

export interface Identity {
  readonly id: NodeId
  readonly publicKey: Buffer
  readonly privateKey: KeyObject
}

export function newIdentity(): Identity {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519')
  const raw = rawKey(publicKey)
  return { id: nodeIdOf(raw.toString('hex') as Parameters<typeof nodeIdOf>[0]), publicKey: raw, privateKey }
}

/** Encodes a public key in libp2p's protobuf format. `type` is 0 (RSA), 1 (Ed25519), 2 (secp256k1) or 3 (ECDSA). */
export const keyMessage = (type: number, data: Uint8Array): Buffer => join([8, type], field(2, data))

function cipher(key: Buffer) {
  let count = 0
  const nonce = (): Buffer => {
    const bytes = Buffer.alloc(12)
    bytes.writeUInt32LE(count++, 4)
    return bytes
  }
  return {
    seal(plain: Uint8Array, data: Buffer = NONE): Buffer {
      const box = createCipheriv('chacha20-poly1305', key, nonce(), { authTagLength: TAG })
      box.setAAD(data, { plaintextLength: plain.byteLength })
      return join(box.update(plain), box.final(), box.getAuthTag())
    },
    open(sealed: Buffer, data: Buffer = NONE): Buffer {
      const box = createDecipheriv('chacha20-poly1305', key, nonce(), { authTagLength: TAG })
      box.setAAD(data, { plaintextLength: sealed.byteLength - TAG }).setAuthTag(sealed.subarray(-TAG))
      return join(box.update(sealed.subarray(0, -TAG)), box.final())
    },
  }
}

function symmetricState() {
  let chain: Buffer = Buffer.from('Noise_XX_25519_ChaChaPoly_SHA256')
  let hash = chain
  let current = cipher(chain)
  const derive = (input: Buffer): [Buffer, Buffer] => {
    const both = Buffer.from(hkdfSync('sha256', input, chain, NONE, 64))
    return [both.subarray(0, 32), both.subarray(32)]
  }
  const mix = (bytes: Buffer): Buffer => {
    hash = createHash('sha256').update(hash).update(bytes).digest()
    return bytes
  }
  mix(NONE) // the prologue
  return {
    mix,
    agree(privateKey: KeyObject, theirs: Buffer): void {
      const publicKey = createPublicKey({ key: join(SPKI_X25519, theirs), type: 'spki', format: 'der' })
      const [next, key] = derive(diffieHellman({ privateKey, publicKey }))
      chain = next
      current = cipher(key)
    },
    seal: (plain: Uint8Array): Buffer => mix(current.seal(plain, hash)),
    open(sealed: Buffer): Buffer {
      const plain = current.open(sealed, hash)
      mix(sealed)
      return plain
    },
    split: () => derive(NONE).map(cipher) as [Cipher, Cipher],
  }
}
type Cipher = ReturnType<typeof cipher>

export interface Corruption {
  /** Changes the identity payload before it is encrypted. */
  readonly payload?: (valid: Buffer) => Uint8Array
  /** Changes the handshake message that carries the identity payload, including its length prefix. */
  readonly message?: (valid: Buffer) => Uint8Array
}

/** Runs a handshake and returns a pipe that encrypts and decrypts. Each write of up to 64 KiB is one Noise message. */
export async function handshake(
  pipe: Pipe,
  role: 'initiator' | 'responder',
  identity: Identity,
  { payload = valid => valid, message = valid => valid }: Corruption = {},
): Promise<Pipe> {
  const state = symmetricState()
  const [ephemeral, fixed] = [generateKeyPairSync('x25519'), generateKeyPairSync('x25519')]
  const signature = sign(
    null,
    join(Buffer.from('noise-libp2p-static-key:'), rawKey(fixed.publicKey)),
    identity.privateKey,
  )
  const identify = (theirEphemeral: Buffer): Buffer => {
    const sealedKey = state.seal(rawKey(fixed.publicKey))
    state.agree(fixed.privateKey, theirEphemeral)
    const body = payload(join(field(1, keyMessage(1, identity.publicKey)), field(2, signature)))
    return join(sealedKey, state.seal(body.subarray(0, MAX_PLAINTEXT - 80)))
  }
  const readIdentity = (bytes: Buffer): void => {
    state.agree(ephemeral.privateKey, state.open(bytes.subarray(0, 48)))
    state.open(bytes.subarray(48))
  }

  if (role === 'initiator') {
    pipe.write(prefixed16(state.mix(rawKey(ephemeral.publicKey))))
    state.mix(NONE)
    const reply = await readPrefixed16(pipe)
    const theirs = state.mix(reply.subarray(0, 32))
    state.agree(ephemeral.privateKey, theirs)
    readIdentity(reply.subarray(32))
    pipe.write(message(prefixed16(identify(theirs))))
    return transport(pipe, ...state.split())
  }
  const theirs = state.mix(await readPrefixed16(pipe))
  state.mix(NONE)
  const ours = state.mix(rawKey(ephemeral.publicKey))
  state.agree(ephemeral.privateKey, theirs)
  pipe.write(message(prefixed16(join(ours, identify(theirs)))))
  readIdentity(await readPrefixed16(pipe))
  const [incoming, outgoing] = state.split()
  return transport(pipe, outgoing, incoming)
}

function transport(pipe: Pipe, outgoing: Cipher, incoming: Cipher): Pipe {
  return {
    write(bytes) {
      for (let at = 0; at === 0 || at < bytes.byteLength; at += MAX_PLAINTEXT)
        pipe.write(prefixed16(outgoing.seal(bytes.subarray(at, at + MAX_PLAINTEXT))))
    },
    read: exactReads(async () => incoming.open(await readPrefixed16(pipe))),
  }
}

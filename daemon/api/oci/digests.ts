import { createHash } from 'node:crypto'
import { type Digest, type Pushed, sha256 } from '../../../protocol/index.ts'
import { OciError } from './errors.ts'

/** The length of a digest in hex digits, for each supported algorithm. */
const HEX_DIGITS = { sha256: 64, sha512: 128 } as const
export type Algorithm = keyof typeof HEX_DIGITS

/** A digest in the form that clients send. Content is always stored under its SHA-256; a sha512 digest is an alias. */
export type OciDigest = `${Algorithm}:${string}`

export const isAlgorithm = (text: string): text is Algorithm => Object.hasOwn(HEX_DIGITS, text)
export const algorithmOf = (digest: OciDigest): Algorithm => digest.slice(0, digest.indexOf(':')) as Algorithm
export const hexOf = (digest: OciDigest): string => digest.slice(digest.indexOf(':') + 1)

export const digestOf = (bytes: Uint8Array, algorithm: Algorithm): OciDigest =>
  `${algorithm}:${createHash(algorithm).update(bytes).digest('hex')}`

/** True for a well-formed digest of a supported algorithm. */
export function isOciDigest(text: string): text is OciDigest {
  const [, algorithm = '', hex = ''] = /^([a-z0-9]+):([0-9a-f]+)$/.exec(text) ?? []
  return isAlgorithm(algorithm) && hex.length === HEX_DIGITS[algorithm]
}

/** Parses a digest. Returns undefined for an unsupported algorithm, and throws `DIGEST_INVALID` for malformed text. */
export function parseOciDigest(text: string): OciDigest | undefined {
  if (isOciDigest(text)) return text
  const [, algorithm] = /^([a-z0-9]+(?:[+._-][a-z0-9]+)*):[a-zA-Z0-9=_-]+$/.exec(text) ?? []
  if (algorithm !== undefined && !isAlgorithm(algorithm)) return undefined
  throw new OciError(
    400,
    'DIGEST_INVALID',
    `${JSON.stringify(text.slice(0, 200))} is not a digest; expected "sha256:" followed by 64 hex digits, or "sha512:" followed by 128`,
  )
}

/** The digest under which a manifest was pushed. */
export const pushedAs = ({ manifest, sha512 }: Pushed): OciDigest =>
  sha512 === undefined ? `sha256:${manifest}` : `sha512:${sha512}`

/**
 * Returns the key under which a push record stores a manifest's `subject`. For a sha512 digest, the key is the SHA-256
 * of the digest string, because the subject need not exist and so its own SHA-256 may be unknown.
 */
export const subjectKeyOf = (subject: OciDigest): Digest =>
  algorithmOf(subject) === 'sha256' ? (hexOf(subject) as Digest) : sha256(Buffer.from(subject))

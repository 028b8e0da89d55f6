import * as z from 'zod'
import type { Digest } from '../identity/ids.ts'
import { sha256 } from '../identity/keys.ts'
import { LIMITS } from '../limits.ts'
import { digest, label, nodeId } from './fields.ts'
import type { StatementKind } from './statement.ts'

export * from './secret-names.ts'

/** A secret's name, which is also the name of the environment variable that programs read it from. */
export const secretName = z
  .string()
  .regex(/^[A-Za-z_][A-Za-z0-9_]{0,127}$/, 'expected the name of an environment variable, such as DATABASE_URL')

/** A secret's payload is a random salt of this length, followed by the value in UTF-8. */
export const SECRET_SALT_BYTES = 32
export const MAX_SECRET_PAYLOAD = SECRET_SALT_BYTES + LIMITS.secretValue
/**
 * The minimum length of a secret that is redacted. A shorter value would also match ordinary text, and the redactions
 * in that text would reveal it.
 */
export const MIN_REDACTED_LENGTH = 4

/**
 * One version of a secret, or the secret's removal. The statement's id serves as the version id. The statement contains
 * only a salted hash of the value, so a member without access to the value can still verify which version is current
 * and which hosts may hold it.
 */
export const secretSchema = z.object({
  group: label,
  name: secretName,
  /** The SHA-256 of the payload. If null, this statement removes all earlier versions of the secret. */
  payload: digest.nullable(),
  /** Additional hosts that may hold the value. Hosts whose invite binds them to the group do not need to be listed. */
  hosts: z.array(nodeId).max(LIMITS.secretHosts),
  /** The older versions to keep. A host deletes all others, except those that a release in one of its slots uses. */
  keep: z.array(digest).max(LIMITS.secretVersions),
})
export type Secret = z.infer<typeof secretSchema>
export const SECRET: StatementKind<Secret> = {
  domain: 'fleetd/secret/1',
  schema: secretSchema,
  maxBytes: LIMITS.secret,
}

/** Asks whether versions of secrets have certain values. A replay tells nothing new, so the question does not expire. */
const comparisonSchema = z.object({
  group: label,
  guesses: z.array(z.object({ version: digest, guess: digest })).max(LIMITS.releaseSecrets),
})
export type SecretComparison = z.infer<typeof comparisonSchema>
export const SECRET_COMPARISON: StatementKind<SecretComparison> = {
  domain: 'fleetd/secret-comparison/1',
  schema: comparisonSchema,
  maxBytes: LIMITS.secretComparison,
}

export const guessAt = (version: Digest, value: string): Digest => sha256(Buffer.from(`${version}${value}`))

export const secretMatches = z.array(z.object({ version: digest, isSame: z.boolean() })).max(LIMITS.releaseSecrets)
export type SecretMatches = z.infer<typeof secretMatches>

import { isUtf8 } from 'node:buffer'
import {
  type Authority,
  assertNotFromTheFuture,
  FleetError,
  type Millis,
  maySignSecret,
  open,
  SECRET,
  SECRET_SALT_BYTES,
  type Secret,
  type Statement,
  sha256,
} from '../../../protocol/index.ts'

/** A verified secret statement and its payload. The payload is null if the statement removes the secret. */
export interface SecretEntry {
  readonly statement: Statement<Secret>
  readonly payload: Uint8Array | null
}

/** Whether the current policy allows the statement's signer to make it. */
export const isTrusted = ({ policy }: Authority, statement: Statement<Secret>): boolean =>
  maySignSecret(policy, statement)

const notByOperator = (): FleetError =>
  new FleetError(
    'unauthorized',
    'the secret is not signed by an operator of this fleet, or by a deployer of its stack within its grant; specify an operator key with --key',
  )

/**
 * Whether an operator or the stack's deployer signed the statement. A removed key's statement is valid if it is dated
 * before the removal, because releases may still need the secret.
 */
export function isAuthorized({ chain }: Authority, statement: Statement<Secret>): boolean {
  const last = chain.findLastIndex(({ body }) => maySignSecret(body, statement))
  return last >= 0 && statement.clock <= (chain[last + 1]?.clock ?? Infinity)
}

export function openStatement(authority: Authority, bytes: Uint8Array): Statement<Secret> {
  const statement = open(SECRET, authority.fleet, bytes)
  if (!isAuthorized(authority, statement)) throw notByOperator()
  return statement
}

/**
 * Pairs a statement with its payload. Throws `corrupt` if the payload differs from the signed digest or is not a valid
 * environment variable value.
 */
export function entryOf(statement: Statement<Secret>, payload: Uint8Array | null): SecretEntry {
  const { name, payload: signed } = statement.body
  if ((payload === null ? null : sha256(payload)) !== signed)
    throw new FleetError('corrupt', `the value of secret ${name} is not the one that was signed`)
  if (payload === null) return { statement, payload }
  const value = payload.subarray(SECRET_SALT_BYTES)
  if (payload.byteLength < SECRET_SALT_BYTES || value.includes(0) || !isUtf8(value))
    throw new FleetError('corrupt', `secret ${name} is malformed: expected a salt, then UTF-8 text without NUL bytes`)
  // Copy the payload, so that the larger message buffer can be garbage-collected.
  return { statement, payload: new Uint8Array(payload) }
}

/** Verifies a newly submitted entry. Only a key of the current policy may sign one. */
export function openNewEntry(
  authority: Authority,
  bytes: Uint8Array,
  payload: Uint8Array | null,
  now: Millis,
): SecretEntry {
  const statement = openStatement(authority, bytes)
  if (!isTrusted(authority, statement)) throw notByOperator()
  assertNotFromTheFuture(statement, now)
  return entryOf(statement, payload)
}

export const textOf = (payload: Uint8Array): string => Buffer.from(payload.subarray(SECRET_SALT_BYTES)).toString()

export const sizeOf = ({ statement, payload }: SecretEntry): number =>
  statement.bytes.byteLength + (payload?.byteLength ?? 0)

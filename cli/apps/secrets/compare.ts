import {
  type Digest,
  guessAt,
  LIMITS,
  millis,
  SECRET_COMPARISON,
  type SecretComparison,
  type SecretView,
  sign,
  toDocument,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { type Signer, signerOf } from '../../trust/signer.ts'
import { type SecretScope, storedNameIn } from './target.ts'

/** `unknown`: the secret is set, but the user's key may not read it, or no host could compare it. */
export type SecretState = 'same' | 'different' | 'missing' | 'unknown'

/** Compares values with the current secrets. Without `signer`, loads the user's key only if one of them is set. */
export async function compareSecrets(
  context: Context,
  { group, stack }: SecretScope,
  values: ReadonlyMap<string, string>,
  signer?: Signer,
): Promise<Map<string, SecretState>> {
  if (values.size === 0) return new Map()
  const { secrets } = await context.client.call('GET /v1/secrets/:group', { params: { group } })
  const byName = new Map(secrets.map(secret => [secret.name, secret]))
  const pairs = [...values].map(([name, value]) => ({ name, value, secret: byName.get(storedNameIn(stack, name)) }))
  const guesses = pairs.flatMap(({ value, secret }) =>
    secret?.trusted === true ? { version: secret.version, guess: guessAt(secret.version, value) } : [],
  )
  const matches = await ask(context, { group, guesses }, signer).catch(() => {
    // There is no key, or the daemon is too old.
    context.signal.throwIfAborted()
    return new Map<Digest, boolean>()
  })
  function stateOf(secret: SecretView | undefined): SecretState {
    // No new release may use a secret whose signer was removed from the policy, so it has to be set again.
    if (secret?.trusted !== true) return 'missing'
    const isSame = matches.get(secret.version)
    return isSame === undefined ? 'unknown' : isSame ? 'same' : 'different'
  }
  return new Map(pairs.map(({ name, secret }) => [name, stateOf(secret)]))
}

async function ask(
  context: Context,
  { group, guesses }: SecretComparison,
  signer: Signer | undefined,
): Promise<Map<Digest, boolean>> {
  const found = new Map<Digest, boolean>()
  if (guesses.length === 0) return found
  const { authority, key } = signer ?? (await signerOf(context))
  for (let at = 0; at < guesses.length; at += LIMITS.releaseSecrets) {
    const question = { group, guesses: guesses.slice(at, at + LIMITS.releaseSecrets) }
    const body = {
      statement: toDocument(sign(SECRET_COMPARISON, authority.fleet, millis(Date.now()), question, [key]).bytes),
    }
    const { matches } = await context.client.call('POST /v1/secrets/:group/compare', { params: { group }, body })
    for (const { version, isSame } of matches) found.set(version, isSame)
  }
  return found
}

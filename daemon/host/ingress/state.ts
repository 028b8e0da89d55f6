// Says whether a name has a certificate, and if not, why.
import { createPrivateKey, X509Certificate } from 'node:crypto'
import * as z from 'zod'
import { LIMITS } from '../../../protocol/index.ts'
import type { Entry } from './entries.ts'

/** How long before its end a certificate that the operator brought becomes a problem. */
const NOTICE_MS = 14 * 86_400_000

export const certificateStateSchema = z.object({
  /** The end of the certificate, if there is one. */
  expires: z.number().nonnegative().nullable(),
  /** Null with no `expires` means that the first order has not ended yet. */
  problem: z
    .string()
    .max(2 * LIMITS.reason)
    .nullable(),
})
export type CertificateState = z.infer<typeof certificateStateSchema>

const minuteOf = (time: number): string => `${new Date(time).toISOString().slice(0, 16).replace('T', ' ')} UTC`
const ending = (expires: number, now: number): string =>
  `its certificate ${expires > now ? 'expires' : 'expired'} at ${minuteOf(expires)}`

export function stateOf({ certificate, failure }: Entry, now: number): CertificateState {
  const expires = certificate?.notAfter ?? null
  const has = expires === null ? 'it has no certificate' : `${ending(expires, now)}, and was not renewed`
  if (failure === null) return { expires, problem: expires !== null && expires <= now ? has : null }
  const sooner = failure.generation === null ? '' : ', or after a deploy or restart of the app'
  return { expires, problem: `${has}: ${failure.reason}; the next attempt is at ${minuteOf(failure.retryAt)}${sooner}` }
}

/** Checks the certificate that an operator stored as a secret. `pem` is undefined unless Caddy could serve it. */
export function ownCertificate(
  { name, secret }: { readonly name: string; readonly secret: string },
  value: string | undefined,
  now: number,
): CertificateState & { readonly pem?: string } {
  const remedy = `store the chain and its key with "cat fullchain.pem key.pem | fleetctl secret set ${secret}"`
  const unusable = (fault: string): CertificateState => ({
    expires: null,
    problem: `secret ${secret} ${fault}; ${remedy}`,
  })
  if (value === undefined) return unusable('is not set')
  const chain = value.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []
  const leaf = attempt(() => new X509Certificate(chain[0]!))
  if (leaf === undefined) return unusable('has no certificate in PEM form')
  const key = attempt(() => createPrivateKey({ key: value, passphrase: '' }))
  if (key === undefined) return unusable('has no unencrypted private key')
  if (!leaf.checkPrivateKey(key)) return unusable('has a key that does not belong to its first certificate')
  if (leaf.checkHost(name, { subject: 'never' }) === undefined) return unusable('has a certificate for other names')
  const expires = Date.parse(leaf.validTo)
  const problem = expires - now < NOTICE_MS ? `${ending(expires, now)}; renew it, and ${remedy}` : null
  return { expires, problem, pem: [...chain, key.export({ type: 'pkcs8', format: 'pem' })].join('\n') }
}

function attempt<T>(work: () => T): T | undefined {
  try {
    return work()
  } catch {
    return undefined
  }
}

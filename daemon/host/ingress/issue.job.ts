// Obtains one certificate. It is a job so that the ACME client is in memory only meanwhile, and can be stopped.
import { createPrivateKey, createPublicKey, generateKeyPairSync, type KeyObject, X509Certificate } from 'node:crypto'
import { Agent } from 'node:https'
import acme from 'acme-client'
import type { settings } from '../../../protocol/index.ts'
import { signCertificate } from '../../base/x509.ts'
import { type Entry, MAX_PEM } from './entries.ts'
import { keyPair, thumbprintOf } from './keys.ts'

const DAY_MS = 86_400_000
const PRIVATE_LIFETIME_MS = 90 * DAY_MS
/** Fixed, so that every host of a group describes the same authority. */
const ROOT_VALIDITY = { notBefore: new Date('2020-01-01'), notAfter: new Date('2100-01-01') }
const REQUEST_TIMEOUT_MS = 30_000
const MAX_RESPONSE_BYTES = 1024 * 1024
const DEFAULT_RETRY_AFTER_MS = 15 * 60_000

export interface IssueInput {
  readonly name: string
  readonly secret: string
  /** Undefined for the group's private authority. */
  readonly acme: settings.IngressSettings['acme'] | undefined
}

export type Issued =
  | { readonly type: 'issued'; readonly certificate: NonNullable<Entry['certificate']> }
  /** `retryAfterMs` is set if the authority limits the rate of orders. */
  | { readonly type: 'failed'; readonly reason: string; readonly retryAfterMs?: number | undefined }

export async function run(input: IssueInput & { now: number }, _daemon: object, _signal: AbortSignal): Promise<Issued> {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const key = privateKey.export({ type: 'pkcs8', format: 'pem' }) as string
  const chain = input.acme === undefined ? signPrivately(input, publicKey) : await order(input, input.acme, key)
  if (typeof chain !== 'string') return chain
  const [leaf, pem] = [new X509Certificate(chain), `${chain.trimEnd()}\n${key}`]
  if (!leaf.checkPrivateKey(privateKey) || leaf.checkHost(input.name) === undefined || pem.length > MAX_PEM)
    return { type: 'failed', reason: 'the certificate authority sent a certificate that does not match the order' }
  const [notBefore, notAfter] = [Date.parse(leaf.validFrom), Date.parse(leaf.validTo)]
  return { type: 'issued', certificate: { pem, notBefore, notAfter } }
}

function signPrivately({ name, secret, now }: IssueInput & { now: number }, publicKey: KeyObject): string {
  const jwk = keyPair(secret, 'authority')
  const key = createPrivateKey({ key: jwk, format: 'jwk' })
  const issuer = { name: `fleetd authority ${thumbprintOf(jwk).slice(0, 12)}`, key }
  // Backdated by a day, in case a client's clock is behind.
  const validity = { notBefore: new Date(now - DAY_MS), notAfter: new Date(now + PRIVATE_LIFETIME_MS) }
  const leaf = signCertificate({ subject: name.slice(0, 64), names: [name], publicKey, ...validity }, issuer)
  const root = { subject: issuer.name, names: [], publicKey: createPublicKey(key), isAuthority: true }
  return leaf + signCertificate({ ...root, ...ROOT_VALIDITY }, issuer)
}

async function order(
  { name, secret }: IssueInput,
  { directory, email, ca }: settings.IngressSettings['acme'],
  key: string,
): Promise<string | Issued> {
  let retryAfterMs: number | undefined
  const { defaults, interceptors } = acme.axios
  const limits = { timeout: REQUEST_TIMEOUT_MS, maxContentLength: MAX_RESPONSE_BYTES }
  Object.assign(defaults, { ...limits, proxy: false, validateStatus: null, httpsAgent: new Agent({ ca }) })
  // The client's own interceptors would wait and retry, but the group decides when to try again.
  interceptors.request.clear()
  interceptors.response.clear()
  interceptors.response.use(
    response => {
      if (response.status !== 429) return response
      retryAfterMs = waitMsOf(response.headers['retry-after'])
      const { detail } = response.data ?? {}
      throw new Error(`the certificate authority limits orders (429)${typeof detail === 'string' ? `: ${detail}` : ''}`)
    },
    ({ message, code }: NodeJS.ErrnoException) => {
      throw new Error(`cannot reach ${new URL(directory).host}: ${message || code}`)
    },
  )
  const accountKey = createPrivateKey({ key: keyPair(secret, 'account'), format: 'jwk' })
  const client = new acme.Client({
    directoryUrl: directory,
    accountKey: accountKey.export({ type: 'pkcs8', format: 'pem' }),
    backoffAttempts: 30,
    backoffMin: 500,
    backoffMax: 3_000,
  })
  const [, csr] = await acme.crypto.createCsr({ altNames: [name] }, key)
  try {
    await openAccount(client, email)
    // Caddy answers every challenge of the group's account, so there is nothing to set up.
    const nothing = async (): Promise<void> => undefined
    const challenges = { challengePriority: ['http-01'], challengeCreateFn: nothing, challengeRemoveFn: nothing }
    return await client.auto({ csr, skipChallengeVerification: true, ...challenges })
  } catch (error) {
    return { type: 'failed', reason: (error as Error).message, retryAfterMs }
  }
}

async function openAccount(client: acme.Client, email: string | undefined): Promise<void> {
  const contact = email === undefined ? {} : { contact: [`mailto:${email}`] }
  await client.createAccount({ termsOfServiceAgreed: true, ...contact }).catch((error: unknown) => {
    // The client goes on to update an account that exists, and some authorities refuse an update that changes nothing.
    try {
      client.getAccountUrl()
    } catch {
      throw error
    }
  })
}

/** Retry-After is a number of seconds or a date (RFC 9110, 10.2.3). */
function waitMsOf(header: unknown): number {
  const waitMs = /^\d+$/.test(String(header)) ? Number(header) * 1000 : Date.parse(String(header)) - Date.now()
  return waitMs > 0 ? waitMs : DEFAULT_RETRY_AFTER_MS
}

// Generates self-signed certificates. This module is bundled separately (see build.mjs), because a daemon needs it only
// once, and only if the API is served over TLS.
import { generateKeyPairSync } from 'node:crypto'
import { signCertificate } from '../../base/x509.ts'

const DAY_MS = 86_400_000
/** The certificate effectively never expires: clients pin its fingerprint, so a renewal would lock them out. */
const VALIDITY_MS = 20 * 365 * DAY_MS

/** Generates a key and a self-signed certificate, in PEM, for these DNS names and IP addresses. */
export function makeCertificate(names: readonly string[], now: number): { key: string; cert: string } {
  const { privateKey: key, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  // Backdated by a day, in case a client's clock is behind.
  const validity = { notBefore: new Date(now - DAY_MS), notAfter: new Date(now + VALIDITY_MS) }
  return {
    key: key.export({ type: 'pkcs8', format: 'pem' }) as string,
    cert: signCertificate({ subject: 'fleetd', names, publicKey, ...validity }, { name: 'fleetd', key }),
  }
}

import { createPrivateKey, X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { decodeText, FleetError } from '../../../protocol/index.ts'
import { isOutOfDescriptors } from '../../base/descriptors.ts'
import { type DamageLog, writeDurably } from '../../base/state/index.ts'

/** The API's TLS certificate and private key. */
export interface TlsIdentity {
  /** The private key in PEM format. */
  readonly key: string
  readonly cert: string
  /** SHA-256 of the certificate, as `openssl x509 -fingerprint -sha256` prints it. */
  readonly fingerprint: string
  /** True if the certificate covers this DNS name. */
  names(host: string): boolean
}

export interface IdentityFiles {
  readonly certFile: string
  readonly keyFile: string
}

/** Names that are safe to pass to `checkHost`: OpenSSL throws on some others. */
const NAME = /^[A-Za-z0-9_]([A-Za-z0-9._-]{0,251}[A-Za-z0-9])?$/

/** Loads the certificate and key that the operator configured. Throws `bad-input` naming the invalid file. */
export function givenIdentity(files: IdentityFiles): Promise<TlsIdentity> {
  return load(files, 'check --api-cert-file and --api-key-file', 'bad-input')
}

/**
 * Loads the certificate in `directory`, generating one for `names` if there is none. Renaming the host does not
 * regenerate the certificate, because clients pin the fingerprint. Damaged files are replaced if `damage` is given, and
 * otherwise cause a `corrupt` error.
 */
export async function ownIdentity(
  directory: string,
  names: readonly string[],
  now: number,
  damage?: Pick<DamageLog, 'setAside'>,
): Promise<TlsIdentity> {
  const files = { certFile: join(directory, 'api-cert.pem'), keyFile: join(directory, 'api-key.pem') }
  if (damage !== undefined && (await exists(files.certFile)))
    await load(files, '', 'corrupt').catch(async (error: FleetError) => {
      if (isOutOfDescriptors(error)) throw error
      for (const file of [files.keyFile, files.certFile]) await damage.setAside(file)
    })
  if (!(await exists(files.certFile))) {
    const { makeCertificate } = await import('./certificate.ts')
    const { key, cert } = makeCertificate(names, now)
    // Write the certificate last: if it is missing after a crash, both files are regenerated.
    await writeDurably(files.keyFile, key, 0o600)
    await writeDurably(files.certFile, cert, 0o644)
  }
  return load(
    files,
    'remove both files to generate a new certificate, with a new fingerprint, at the next start',
    'corrupt',
  )
}

async function load(
  { certFile, keyFile }: IdentityFiles,
  remedy: string,
  code: 'bad-input' | 'corrupt',
): Promise<TlsIdentity> {
  const refuse = (what: string, cause?: unknown): FleetError =>
    new FleetError(code, `${what}; ${remedy}`, { cause, detail: { certFile, keyFile } })
  const part = async <T>(file: string, what: string, parse: (text: string) => T): Promise<[string, T]> => {
    try {
      const text = decodeText(await readFile(file)).trimStart()
      return [text, parse(text)]
    } catch (cause) {
      throw refuse(`cannot read the API's ${what} from ${file}: ${(cause as Error).message}`, cause)
    }
  }
  const [cert, parsed] = await part(certFile, 'certificate', text => new X509Certificate(text))
  const [key, privateKey] = await part(keyFile, 'private key', text => createPrivateKey(text))
  if (!parsed.checkPrivateKey(privateKey))
    throw refuse(`the key in ${keyFile} does not match the certificate in ${certFile}`)
  return {
    key,
    cert,
    fingerprint: parsed.fingerprint256,
    names: host => NAME.test(host) && parsed.checkHost(host, { subject: 'never' }) !== undefined,
  }
}

const exists = (file: string): Promise<boolean> =>
  readFile(file).then(
    () => true,
    (error: NodeJS.ErrnoException) => error.code !== 'ENOENT',
  )

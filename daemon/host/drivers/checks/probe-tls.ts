import { X509Certificate } from 'node:crypto'
import type { RequestOptions } from 'node:https'
import { isIP } from 'node:net'
import { resolve } from 'node:path'
import type { PeerCertificate } from 'node:tls'
import type { CheckConfig } from '../../../../protocol/index.ts'
import type { Shell } from '../../../base/command.ts'
import { loadTls } from '../../../base/lazy-tls.ts'
import { readAppFile } from '../slots/app-file.ts'

/** The size limit of a `tls.ca` file, several times that of a distribution's whole CA bundle. */
const MAX_CA_MIB = 1
const MAX_NAMES_LENGTH = 120

/** Converts a check's `tls` settings to https request options. Throws if the CA file is unreadable or invalid. */
export async function tlsOptionsOf(tls: CheckConfig['tls'], shell: Shell): Promise<RequestOptions> {
  if (tls === undefined) return {}
  const { ca, serverName, skipVerify = false } = tls
  return {
    rejectUnauthorized: !skipVerify,
    // Read the CA file for each check, to pick up a renewed certificate.
    ...(ca === undefined || skipVerify ? {} : { ca: await readCa(resolve(shell.cwd, ca), shell) }),
    ...(serverName === undefined
      ? {}
      : {
          // An IP address must not be sent as the SNI server name (RFC 6066, 3).
          servername: isIP(serverName) === 0 ? serverName : '',
          checkServerIdentity: (_host, certificate) => loadTls().checkServerIdentity(serverName, certificate),
        }),
  }
}

async function readCa(path: string, { appDirectories = [] }: Shell): Promise<string> {
  let content: Buffer
  try {
    content = await readAppFile(path, appDirectories, MAX_CA_MIB)
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    throw new Error(`cannot read tls.ca ${path}: ${code === 'ENOENT' ? 'there is no such file' : (code ?? message)}`)
  }
  try {
    const first = new X509Certificate(content)
    return content.includes('-----BEGIN') ? content.toString() : first.toString()
  } catch {
    throw new Error(`tls.ca ${path} holds no certificate; expected a PEM file with "BEGIN CERTIFICATE"`)
  }
}

/** Explains a failed TLS handshake and suggests a setting that fixes it. Returns undefined for other errors. */
export function explainTlsError(
  error: NodeJS.ErrnoException & { cert?: PeerCertificate; host?: string },
  tls: CheckConfig['tls'],
): string | undefined {
  const { code = '', message } = error
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    const names =
      error.cert?.subjectaltname?.replaceAll(/DNS:|IP Address:/g, '') ?? error.cert?.subject?.CN ?? 'no name'
    const shown = String(names).slice(0, MAX_NAMES_LENGTH)
    return `the certificate is for ${shown}, not for ${error.host}; set tls.serverName to one of the certificate's names`
  }
  if (/SELF_SIGNED|UNABLE_TO_(GET_ISSUER|VERIFY_LEAF)|CERT_UNTRUSTED|CERT_SIGNATURE_FAILURE|INVALID_CA/.test(code))
    return tls?.ca === undefined
      ? `the certificate is not from a trusted CA (${code}); set tls.ca to its CA's file, or tls.skipVerify: true`
      : `the certificate is not from a CA in tls.ca ${tls.ca} (${code}); add its CA and any intermediates to that file`
  if (code === 'CERT_HAS_EXPIRED') return 'the certificate has expired; renew it, or set tls.skipVerify: true'
  if (code === 'CERT_NOT_YET_VALID')
    return "the certificate is not valid yet; check this host's clock, or set tls.skipVerify: true"
  if (/wrong version number|packet length too long/.test(message))
    return 'the server does not speak TLS on this port; use an http:// URL'
  if (/unrecognized name/.test(message))
    return 'the server does not recognize the requested TLS server name (SNI); set tls.serverName'
  if (/certificate required/.test(message))
    return 'the server requires a client certificate; use a tcp or an exec check'
  const alert = /SSL routines:[^:]*:([^:]+)/.exec(message)?.[1]
  return alert && `the TLS handshake failed (${alert}); if the server requires SNI, set tls.serverName`
}

import { once } from 'node:events'
import { isIP } from 'node:net'
import { connect, type TLSSocket } from 'node:tls'
import { FleetError } from '../../protocol/errors.ts'
import { plainFingerprint } from './credentials.ts'
import { DUAL_STACK } from './dual-stack.ts'

export interface TlsTarget {
  readonly host: string
  readonly port: number
  /** The address as the user gave it, for messages. */
  readonly address: string
  /**
   * The expected SHA-256 fingerprint of the daemon's certificate, as normalized by `plainFingerprint`. If undefined,
   * the certificate is verified against this machine's trusted CAs.
   */
  readonly fingerprint: string | undefined
}

/**
 * Connects and verifies the daemon's certificate before the token or any other data is sent. Throws `unauthorized` if
 * the certificate is untrusted or does not match the fingerprint.
 */
export async function connectTls(
  { host, port, address, fingerprint }: TlsTarget,
  signal: AbortSignal,
): Promise<TLSSocket> {
  const socket = connect({
    host,
    port,
    ...DUAL_STACK,
    // RFC 6066, section 3: the server name must not be an IP address.
    ...(isIP(host) === 0 ? { servername: host } : {}),
    minVersion: 'TLSv1.3',
    // `verifyCertificate` checks the certificate instead, so that the error can give the fingerprint and a remedy.
    rejectUnauthorized: false,
  })
  const abort = (): void => void socket.destroy(signal.reason as Error)
  signal.addEventListener('abort', abort, { once: true })
  try {
    signal.throwIfAborted()
    await once(socket, 'secureConnect')
    verifyCertificate(socket, address, fingerprint)
    return socket
  } catch (error) {
    socket.destroy()
    throw notTls(error as NodeJS.ErrnoException, address)
  } finally {
    signal.removeEventListener('abort', abort)
  }
}

function verifyCertificate(socket: TLSSocket, address: string, expected: string | undefined): void {
  const shown = socket.getPeerX509Certificate()?.fingerprint256
  if (shown === undefined) throw new FleetError('unauthorized', `the server at ${address} presented no TLS certificate`)
  if (expected === undefined) {
    if (socket.authorized) return
    throw new FleetError(
      'unauthorized',
      `the certificate of ${address} is not trusted (${socket.authorizationError}); if "fleetctl info" on that host prints the same fingerprint, pass --api-fingerprint ${shown}`,
      { detail: { fingerprint: shown } },
    )
  }
  if (plainFingerprint(shown) !== expected)
    throw new FleetError(
      'unauthorized',
      `the certificate of ${address} does not match --api-fingerprint: it was replaced, or the connection is being intercepted; its fingerprint is ${shown}, compare it with "fleetctl info" on that host`,
      { detail: { fingerprint: shown } },
    )
}

function notTls(error: NodeJS.ErrnoException, address: string): Error {
  if (error.code !== 'ERR_SSL_WRONG_VERSION_NUMBER' && error.code !== 'ERR_SSL_PACKET_LENGTH_TOO_LONG') return error
  return new FleetError(
    'unavailable',
    `the server at ${address} does not speak TLS; omit https://, or start that daemon with --api-token-file`,
    { cause: error },
  )
}

import { hostname } from 'node:os'
import { bearerIn, type Millis } from '../../../protocol/index.ts'
import type { DamageLog } from '../../base/state/index.ts'
import { readTokenFile } from '../../base/token-file.ts'
import { givenIdentity, ownIdentity, type TlsIdentity } from './identity.ts'

/** The credentials for TCP clients: the server's certificate, and the token that clients must present. */
export interface Access {
  readonly token: string
  /** The most recently loaded certificate and key. */
  readonly identity: TlsIdentity
  /**
   * Reloads the certificate files, and returns true if `identity` changed. If the files are invalid, throws and leaves
   * `identity` unchanged.
   */
  renew(): Promise<boolean>
  now(): Millis
}

export interface AccessInit {
  readonly tokenFile: string
  /** Set both `certFile` and `keyFile`, or neither. If unset, a certificate and key are generated in `directory`. */
  readonly certFile: string | undefined
  readonly keyFile: string | undefined
  readonly directory: string
  /** Host names and IP addresses for a generated certificate, besides loopback and the system's host name. */
  readonly names: readonly string[]
  readonly damage?: DamageLog
  now(): Millis
}

const CLIENTS = 'clients of the API'

/** Reads the token, and loads or generates the certificate. Errors name the invalid file. */
export async function openAccess({
  tokenFile,
  certFile,
  keyFile,
  directory,
  names,
  now,
  damage,
}: AccessInit): Promise<Access> {
  const token = bearerIn(await readTokenFile(tokenFile, CLIENTS), CLIENTS)
  const read = (replaceInto?: DamageLog): Promise<TlsIdentity> =>
    certFile !== undefined && keyFile !== undefined
      ? givenIdentity({ certFile, keyFile })
      : ownIdentity(directory, [...new Set([...LOOPBACK, hostname(), ...names])], now(), replaceInto)
  // Replace damaged files only at startup. On a reload, keep the loaded certificate instead of generating a new one.
  let identity = await read(damage)
  return {
    token,
    get identity() {
      return identity
    },
    async renew() {
      const { cert, key } = identity
      identity = await read()
      return identity.cert !== cert || identity.key !== key
    },
    now,
  }
}

const LOOPBACK = ['localhost', '127.0.0.1', '::1']

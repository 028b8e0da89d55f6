import { hostname } from 'node:os'
import { bearerIn, FleetError, type Millis } from '../../../protocol/index.ts'
import type { DamageLog } from '../../base/state/index.ts'
import { readTokenFile } from '../../base/token-file.ts'
import { endpointOf, expandWildcard, parseAddress } from '../../network/index.ts'
import type { NodeDeps } from '../deps.ts'
import { apiAddresses, tcpAddresses } from './addresses.ts'
import { givenIdentity, ownIdentity, type TlsIdentity } from './identity.ts'

/** At least one is set. */
interface Tokens {
  /** Opens every route. */
  readonly token?: string | undefined
  /** Opens only `GET /metrics`. */
  readonly metricsToken?: string | undefined
}

/** The credentials for TCP clients: the server's certificate, and the tokens that clients must present. */
export interface Access extends Tokens {
  /** The most recently loaded certificate and key. */
  readonly identity: TlsIdentity
  /**
   * Reloads the certificate files, and returns true if `identity` changed. If the files are invalid, throws and leaves
   * `identity` unchanged.
   */
  renew(): Promise<boolean>
  now(): Millis
}

export async function readTokens({ apiTokenFile, metricsTokenFile }: NodeDeps['config']): Promise<Tokens> {
  const read = async (file: string | undefined, use: string): Promise<string | undefined> =>
    file && bearerIn(await readTokenFile(file, use), use)
  const token = await read(apiTokenFile, 'clients of the API')
  const metricsToken = await read(metricsTokenFile, 'scraping metrics')
  if (token !== metricsToken) return { token, metricsToken }
  throw new FleetError(
    'bad-input',
    `${metricsTokenFile} holds the API's own token, which opens every route; give --metrics-token-file another`,
  )
}

/**
 * Reads the tokens, and loads the configured certificate or else generates one in the data directory. Errors name the
 * invalid file. Returns undefined without a token file or without a TCP address.
 */
export async function configuredAccess(node: NodeDeps): Promise<Access | undefined> {
  const { config, dataDir, now } = node
  const { apiTokenFile, metricsTokenFile, apiCertFile: certFile, apiKeyFile: keyFile } = config
  const tcp = tcpAddresses(apiAddresses(node))
  if ((apiTokenFile ?? metricsTokenFile) === undefined || tcp.length === 0) return undefined
  const endpoints = [...tcp, ...config.advertise].flatMap(address => expandWildcard(endpointOf(parseAddress(address))))
  const names = [config.name, ...endpoints.map(({ host }) => host)]
  const tokens = await readTokens(config)
  const read = (replaceInto?: DamageLog): Promise<TlsIdentity> =>
    certFile !== undefined && keyFile !== undefined
      ? givenIdentity({ certFile, keyFile })
      : ownIdentity(dataDir.path, [...new Set([...LOOPBACK, hostname(), ...names])], now(), replaceInto)
  // Replace damaged files only at startup. On a reload, keep the loaded certificate instead of generating a new one.
  let identity = await read(dataDir.damage)
  return {
    ...tokens,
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

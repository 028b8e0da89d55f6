import { join } from 'node:path'
import { endpointOf, expandWildcard, parseAddress } from '../../network/index.ts'
import type { NodeDeps } from '../deps.ts'
import { type Access, openAccess } from './access.ts'
import { isUnix } from './listen.ts'

/** The API's listen addresses: those from `--api`, or by default a Unix socket in the data directory. */
export const apiAddresses = ({ config, dataDir }: Pick<NodeDeps, 'config' | 'dataDir'>): readonly string[] =>
  config.api ?? [`unix:${join(dataDir.path, 'fleetd.sock')}`]

export const tcpAddresses = (addresses: readonly string[]): readonly string[] =>
  addresses.filter(address => !isUnix(address))

/** Loads the token and certificate for TCP clients. Undefined without `--api-token-file` or without a TCP address. */
export async function configuredAccess(
  node: Pick<NodeDeps, 'config' | 'dataDir' | 'now'>,
): Promise<Access | undefined> {
  const { config, dataDir, now } = node
  const tcp = tcpAddresses(apiAddresses(node))
  if (config.apiTokenFile === undefined || tcp.length === 0) return undefined
  const endpoints = [...tcp, ...config.advertise].flatMap(address => expandWildcard(endpointOf(parseAddress(address))))
  return openAccess({
    tokenFile: config.apiTokenFile,
    certFile: config.apiCertFile,
    keyFile: config.apiKeyFile,
    directory: dataDir.path,
    damage: dataDir.damage,
    names: [config.name, ...endpoints.map(({ host }) => host)],
    now,
  })
}

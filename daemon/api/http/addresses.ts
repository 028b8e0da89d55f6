import { join } from 'node:path'
import type { NodeDeps } from '../deps.ts'
import { isUnix } from './listen.ts'

/** The API's listen addresses: those from `--api`, or by default a Unix socket in the data directory. */
export const apiAddresses = ({ config, dataDir }: Pick<NodeDeps, 'config' | 'dataDir'>): readonly string[] =>
  config.api ?? [`unix:${join(dataDir.path, 'fleetd.sock')}`]

export const tcpAddresses = (addresses: readonly string[]): readonly string[] =>
  addresses.filter(address => !isUnix(address))

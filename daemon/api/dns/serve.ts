import type { Logger } from 'pino'
import type { Random } from '../../../protocol/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { Dns } from './server.ts'

/** Loads and starts the DNS server if `--dns` is set. */
export async function serveDns(
  { node, cluster, host }: ServerDeps,
  random: Random,
  log: Logger,
): Promise<Dns | undefined> {
  if (node.config.dns === undefined) return undefined
  const { createDns } = await import('./index.ts')
  const members = () => cluster.members()?.members() ?? []
  const dns = await createDns({
    address: node.config.dns,
    self: cluster.network.self,
    members,
    names: host.privateNames,
    now: node.now,
    random,
    log,
  })
  log.info({ address: dns.address }, `DNS is served on ${dns.address}`)
  return dns
}

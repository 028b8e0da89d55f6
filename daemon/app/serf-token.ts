import { join } from 'node:path'
import { type DataDir, writeDurably } from '../base/state/index.ts'
import type { Config } from '../config/index.ts'

/**
 * Moves Serf's `rpc_auth` token into a private file, because the RPC server reads its token from a file. Returns the
 * configuration without the secret. --serf-rpc-auth-file takes precedence over `rpc_auth`.
 */
export async function withSerfTokenFile(config: Config, dataDir: Pick<DataDir, 'path'>): Promise<Config> {
  const { serfRpcAuth, ...rest } = config
  if (serfRpcAuth === undefined || rest.serfRpcAuthFile !== undefined) return rest
  const serfRpcAuthFile = join(dataDir.path, 'serf-rpc.token')
  await writeDurably(serfRpcAuthFile, serfRpcAuth)
  return { ...rest, serfRpcAuthFile }
}

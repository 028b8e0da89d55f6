import { existsSync } from 'node:fs'
import { access, constants } from 'node:fs/promises'
import { createServer } from 'node:net'
import { FleetError, mayBeKey, mayBeToken, notAFile } from '../../protocol/index.ts'
import type { NodeDeps } from './deps.ts'
import { apiAddresses, listen, tcpAddresses } from './http/index.ts'

type Deps = Pick<NodeDeps, 'config' | 'dataDir'>

/**
 * Checks that every configured server can start. Call this before joining the fleet; otherwise a daemon in a restart
 * loop would join and start its layers on every attempt. Throws `unavailable` for a port in use and `not-found` for a
 * missing token or certificate file. Neither error uses the code `bad-input`, because systemd does not restart a daemon
 * that exits with that code.
 */
export async function assertCanListen(node: Deps): Promise<void> {
  await assertCredentialFiles({ ...node.config, api: apiAddresses(node) })
  const { web, serfRpc, oci, fleetlock, dns } = node.config
  const optional = { web, 'serf-rpc': serfRpc, oci, fleetlock, dns }
  const wanted = [
    ...tcpAddresses(apiAddresses(node)).map(address => ['api', address] as const),
    ...Object.entries(optional).flatMap(([flag, address]) =>
      address === undefined || address === 'off' ? [] : [[flag, address] as const],
    ),
  ]
  for (const [flag, address] of wanted) {
    const server = createServer()
    await listen(server, address, { flag: `--${flag}`, guarded: true })
    await new Promise(done => server.close(done))
  }
}

export async function assertCredentialFiles(config: Deps['config']): Promise<void> {
  const { apiTokenFile, metricsTokenFile, apiCertFile, apiKeyFile, serfRpc, serfRpcAuthFile, init, operatorKey } =
    config
  // --init creates a missing key file, so a key passed in place of a path would end up as the file's name.
  if (init && mayBeKey(operatorKey) && !existsSync(operatorKey))
    throw new FleetError('bad-input', notAFile('--operator-key', 'key'))
  const guarded = tcpAddresses(config.api ?? []).length > 0 && (apiTokenFile ?? metricsTokenFile) !== undefined
  if (guarded) {
    await assertReadable(apiTokenFile, '--api-token-file', 'token')
    await assertReadable(metricsTokenFile, '--metrics-token-file', 'token')
    await assertReadable(apiCertFile, '--api-cert-file', 'key')
    await assertReadable(apiKeyFile, '--api-key-file', 'key')
  }
  if (serfRpc !== undefined) await assertReadable(serfRpcAuthFile, '--serf-rpc-auth-file', 'token')
}

async function assertReadable(file: string | undefined, flag: string, what: 'key' | 'token'): Promise<void> {
  if (file === undefined) return
  await access(file, constants.R_OK).catch(cause => {
    if ((what === 'key' ? mayBeKey : mayBeToken)(file)) throw new FleetError('not-found', notAFile(flag, what))
    throw new FleetError('not-found', `cannot read the file ${file}: ${cause.message}`, { cause })
  })
}

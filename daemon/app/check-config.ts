import { statSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import {
  bearerIn,
  type Endpoint,
  FleetError,
  isToken,
  millis,
  parseEndpoint,
  parseToken,
  toFleetError,
  tokenIn,
} from '../../protocol/index.ts'
import { givenIdentity } from '../api/http/identity.ts'
import { assertSocketPath, isUnix } from '../api/http/listen.ts'
import { assertCredentialFiles } from '../api/listen-check.ts'
import { wallClock } from '../base/clock.ts'
import { readTokenFile } from '../base/token-file.ts'
import { readOperatorKey } from '../cluster/operator-key.ts'
import type { Config } from '../config/index.ts'
import { assertInterfacesExist } from '../network/advertised.ts'

type Check = () => unknown

/**
 * The part of `--check-config` that looks beyond the settings, at the files, invites and addresses that they name. It
 * changes nothing, and can run beside the daemon. Throws `bad-input` with one line for each problem.
 */
export async function assertStartable(config: Config): Promise<void> {
  const checks = [
    () => assertDirectory(config.dataDir),
    ...credentialChecks(config),
    ...membershipChecks(config),
    () => assertInterfacesExist(config.interface),
    ...addressChecks(config),
  ]
  const problems = new Set<string>()
  for (const check of checks) {
    try {
      await check()
    } catch (error) {
      problems.add(toFleetError(error).message)
    }
  }
  if (problems.size > 0) throw new FleetError('bad-input', [...problems].join('\n'))
}

/** The errno of stat(2), or the kind of file. */
function kindOf(path: string): string | undefined {
  try {
    return statSync(path).isDirectory() ? 'directory' : 'file'
  } catch (error) {
    return (error as NodeJS.ErrnoException).code
  }
}

function assertDirectory(path: string): void {
  if (kindOf(path) === 'file' || kindOf(path) === 'ENOTDIR')
    throw new FleetError('bad-input', `dataDir: ${path} is not a directory; choose another with --data-dir`)
}

function credentialChecks(config: Config): Check[] {
  const { apiTokenFile, apiCertFile: certFile, apiKeyFile: keyFile, serfRpc, serfRpcAuthFile } = config
  const none = { ...config, init: false, api: [], serfRpc: undefined }
  // Readability comes first, because those messages do not repeat a secret that was given in place of a path.
  const check = (part: Partial<Config>, read: Check) => () => assertCredentialFiles({ ...none, ...part }).then(read)
  const checks: Check[] = []
  if (apiTokenFile !== undefined && !config.api.every(isUnix)) {
    const use = 'clients of the API'
    checks.push(check({ api: config.api }, async () => bearerIn(await readTokenFile(apiTokenFile, use), use)))
    if (certFile !== undefined && keyFile !== undefined)
      checks.push(check({ api: config.api }, () => givenIdentity({ certFile, keyFile })))
  }
  if (serfRpc !== undefined && serfRpcAuthFile !== undefined) {
    const use = 'Serf clients'
    checks.push(check({ serfRpc }, async () => tokenIn(await readTokenFile(serfRpcAuthFile, use), use)))
  }
  return [...checks, check({ init: config.init }, () => undefined)]
}

/** A member no longer needs the operator key, and its invite may have expired. */
function membershipChecks({ dataDir, init, operatorKey, join: targets }: Config): Check[] {
  const isNew = kindOf(join(dataDir, 'state/fleet')) === 'ENOENT'
  const invites = targets.filter(isToken)
  if (isNew && init && invites.length === 0) return [() => readOperatorKey(operatorKey)]
  return invites.map((invite, at) => () => parseToken(invite, isNew && at === 0 ? wallClock() : millis(0)))
}

interface Listener extends Endpoint {
  readonly setting: string
}

function addressChecks({ listen, api, web, serfRpc, dns, oci, fleetlock }: Config): Check[] {
  const listeners = Object.entries({ listen, api, web, serfRpc, dns, oci, fleetlock }).flatMap(([setting, given]) =>
    [given ?? []].flat().flatMap(text => {
      const endpoint = isUnix(text) ? undefined : parseEndpoint(text)
      return endpoint === undefined ? [] : [{ setting, ...endpoint }]
    }),
  )
  // The daemon goes without an IPv6 peer address that the host lacks, if it has another.
  const isOptional = ({ setting, host }: Listener): boolean =>
    setting === 'listen' && host.includes(':') && listen.length > 1
  const bound: Listener[] = []
  return [
    ...api.filter(isUnix).map(address => () => assertSocketPath(address.slice('unix:'.length))),
    ...listeners
      .filter(listener => !isOptional(listener))
      .map(listener => async () => {
        const resolved = { ...listener, host: await ownAddress(listener) }
        const other = bound.find(each => overlap(each, resolved))
        bound.push(resolved)
        if (other === undefined) return
        const both = `${other.setting} and ${listener.setting} both use port ${listener.port}`
        throw new FleetError('bad-input', `${both}; give one of them another port`)
      }),
  ]
}

const overlap = (a: Listener, b: Listener): boolean =>
  a.port !== 0 &&
  a.port === b.port &&
  (a.host === b.host || [a, b].some(({ host }) => host === (a.host.includes(':') ? '::' : '0.0.0.0'))) &&
  a.host.includes(':') === b.host.includes(':')

/** Binds a free port, because a running daemon holds the configured one. Returns the IP address. */
function ownAddress({ setting, host }: Listener): Promise<string> {
  return new Promise((resolve, reject) => {
    const server = createServer(socket => socket.destroy())
    server.once('error', ({ code }: NodeJS.ErrnoException) =>
      reject(
        new FleetError('bad-input', `${setting}: cannot listen on ${host} (${code}); give an address of this host`),
      ),
    )
    server.listen({ host, port: 0 }, () => {
      const { address } = server.address() as AddressInfo
      server.close(() => resolve(address))
    })
  })
}

import type { Logger } from 'pino'
import type { Random } from '../../../protocol/index.ts'
import type { ServerDeps } from '../../api/deps.ts'
import { serveDns } from '../../api/dns/serve.ts'
import { serveFleetLock } from '../../api/fleetlock/serve.ts'
import { apiAddresses, configuredAccess, createApi } from '../../api/http/index.ts'
import { serveRegistry } from '../../api/oci/serve.ts'
import { createApiHandlers, createDeployers, runTunnel } from '../../api/routes/index.ts'
import { serveSerf } from '../../api/serf/serve.ts'
import { serveWeb } from '../../api/web/index.ts'
import { startPeriodicGc } from '../../base/periodic-gc.ts'

/** The running servers: the HTTP API, and whichever of web, Serf RPC, DNS, OCI and FleetLock are configured. */
export interface Servers {
  /** The addresses that the API listens on. */
  api(): readonly string[]
  /** SHA-256 of the API's TLS certificate; undefined without TLS. */
  apiFingerprint(): string | undefined
  /** Reloads the API's TLS certificate. Never rejects. */
  renew(): Promise<void>
  /** `HOST:PORT` of the web page; undefined if it is off. */
  web(): string | undefined
  close(): Promise<void>
}

export interface ServersInit {
  /** The current event handlers, each as `[type[,type][:name]=]script`. */
  eventHandlers(): readonly string[]
  readonly random: Random
  readonly log: Logger
}

/** Starts every configured server. Throws `unavailable` if an address cannot be bound. */
export async function startServers(deps: ServerDeps, { eventHandlers, random, log }: ServersInit): Promise<Servers> {
  const { node } = deps
  const service = createApiHandlers(deps)
  const gc = startPeriodicGc()
  const access = await configuredAccess(node)
  const api = createApi({
    handlers: service,
    log,
    metrics: async () => (await import('../../api/metrics.ts')).createMetrics(deps, gc),
    access,
    deployers: createDeployers(deps),
    openTunnel: runTunnel(deps),
  })
  for (const address of apiAddresses(node)) await api.listen(address)
  const web = await serveWeb({ address: node.config.web, access: node.config.webAccess, api, log })
  const serf = await serveSerf({ ...deps, eventHandlers }, log)
  const dns = await serveDns(deps, random, log)
  const registry = await serveRegistry(deps, log)
  const fleetlock = await serveFleetLock(deps, log)
  return {
    api: api.addresses,
    apiFingerprint: () => access?.identity.fingerprint,
    renew: api.renew,
    web: () => web?.address,
    async close() {
      await web?.close()
      await api.close()
      gc.stop()
      await serf?.close()
      await fleetlock?.close()
      await registry?.close()
      await dns?.close()
    },
  }
}

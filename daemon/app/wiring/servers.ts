import { existsSync } from 'node:fs'
import { access, constants } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import type { Logger } from 'pino'
import {
  assertMayPush,
  FleetError,
  grantsOf,
  mayBeKey,
  mayBeToken,
  notAFile,
  type Random,
} from '../../../protocol/index.ts'
import type { Dns } from '../../api/dns/index.ts'
import type { FleetLock } from '../../api/fleetlock/index.ts'
import { type Access, type Api, createApi, type Deployers, listen, openAccess } from '../../api/http/index.ts'
import { createMetrics } from '../../api/metrics.ts'
import type { Registry } from '../../api/oci/index.ts'
import { createService } from '../../api/routes/index.ts'
import { serveSerf } from '../../api/serf/serve.ts'
import { serveWeb } from '../../api/web/index.ts'
import { startTidying } from '../../base/periodic-gc.ts'
import type { Audit } from '../../cluster/audit/index.ts'
import type { Pushes } from '../../images/tags/index.ts'
import { endpointOf, parseAddress } from '../../network/index.ts'
import type { Fleetd } from '../fleetd.ts'
import { withDeployerChecks } from './deployer-checks.ts'

/** Where clients on this host, and those whom the operator lets in, find the daemon. */
export interface Doors {
  /** Addresses of the API. */
  api(): readonly string[]
  /** SHA-256 of the certificate that clients over TLS are shown; undefined where it is not served so. */
  apiFingerprint(): string | undefined
  /** Reads the certificate of the API again, which may have been renewed. Never rejects. */
  renew(): Promise<void>
  /** `HOST:PORT` of the web page; undefined where there is none. */
  web(): string | undefined
  close(): Promise<void>
}

export interface DoorsInit {
  /** `[type[,type][:name]=]script`, as they are configured now. */
  eventHandlers(): readonly string[]
  readonly random: Random
  readonly log: Logger
}

const addressesOf = ({ config, dataDir }: Pick<Fleetd, 'config' | 'dataDir'>): readonly string[] =>
  config.api ?? [`unix:${join(dataDir.path, 'fleetd.sock')}`]
const overTcp = (addresses: readonly string[]): readonly string[] =>
  addresses.filter(address => !address.startsWith('unix:'))

/**
 * Throws what would keep a door closed: `unavailable` where another program has its port, and `not-found` where the file of its token or certificate is missing, and not `bad-input`,
 * after which systemd starts nobody again: the file may come. To be asked before others hear of this host, or it would join and begin its layers each time that it is started until then.
 */
export async function assertOpenable(fleetd: Pick<Fleetd, 'config' | 'dataDir'>): Promise<void> {
  await assertTokens(fleetd)
  const { web, serfRpc, oci, fleetlock, dns } = fleetd.config
  const doors = { web, 'serf-rpc': serfRpc, oci, fleetlock, dns }
  const wanted = [
    ...overTcp(addressesOf(fleetd)).map(address => ['api', address] as const),
    ...Object.entries(doors).flatMap(([flag, address]) =>
      address === undefined || address === 'off' ? [] : [[flag, address] as const],
    ),
  ]
  for (const [flag, address] of wanted) {
    const server = createServer()
    await listen(server, address, { flag: `--${flag}`, guarded: true })
    await new Promise(done => server.close(done))
  }
}

async function assertTokens(fleetd: Pick<Fleetd, 'config' | 'dataDir'>): Promise<void> {
  const { apiTokenFile, apiCertFile, apiKeyFile, serfRpc, serfRpcAuthFile, init, operatorKey } = fleetd.config
  // --init creates a key file that is missing, and would name it after the key.
  if (init && mayBeKey(operatorKey) && !existsSync(operatorKey))
    throw new FleetError('bad-input', notAFile('--operator-key', 'key'))
  const guarded = overTcp(addressesOf(fleetd)).length > 0 && apiTokenFile !== undefined
  if (guarded) {
    await assertReadable(apiTokenFile, '--api-token-file', 'token')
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

/** Opens every door that the configuration names. Throws `unavailable` where an address cannot be had. */
export async function openDoors(fleetd: Fleetd, { eventHandlers, random, log }: DoorsInit): Promise<Doors> {
  const { config } = fleetd
  const service = withDeployerChecks(createService(fleetd), fleetd)
  const tidy = startTidying()
  const addresses = addressesOf(fleetd)
  const access = await accessOf(fleetd, addresses)
  const api: Api = createApi({
    service,
    log,
    metrics: createMetrics(fleetd, tidy),
    access,
    deployers: deployersOf(fleetd),
  })
  for (const address of addresses) await api.listen(address)
  const web = await serveWeb({ address: config.web, api, log })
  const serf = await serveSerf({ fleetd, service, eventHandlers }, log)
  const dns = await serveDns(fleetd, random, log)
  const registry = await serveRegistry(fleetd, log)
  const fleetlock = await serveFleetLock(fleetd, log)
  return {
    api: api.addresses,
    apiFingerprint: () => access?.identity.fingerprint,
    renew: api.renew,
    web: () => web?.address,
    async close() {
      await web?.close()
      await api.close()
      tidy.stop()
      await serf?.close()
      await fleetlock?.close()
      await registry?.close()
      await dns?.close()
    },
  }
}

const deployersOf = ({ trust, groups, images }: Fleetd): Deployers => ({
  grantsOf(key) {
    const policy = trust.authority()?.policy
    return policy === undefined ? [] : grantsOf(policy, [key])
  },
  layerOf: (group, generation) => groups.known(group)?.history.find(past => past.generation === generation)?.layer,
  resolve: reference => images.resolve(reference).digest,
})

/** `--api-token-file`: what clients over TCP are let in by. Undefined where nobody asked for it, or there is no TCP address. */
async function accessOf({ config, dataDir, now }: Fleetd, addresses: readonly string[]): Promise<Access | undefined> {
  const tcp = overTcp(addresses)
  if (config.apiTokenFile === undefined || tcp.length === 0) return undefined
  const hosts = [...tcp, ...config.advertise].map(address => endpointOf(parseAddress(address)).host)
  return openAccess({
    tokenFile: config.apiTokenFile,
    certFile: config.apiCertFile,
    keyFile: config.apiKeyFile,
    directory: dataDir.path,
    names: [config.name, ...hosts.filter(host => host !== '0.0.0.0' && host !== '::')],
    now,
  })
}

/** `--dns`: answers questions of DNS. Undefined where nobody asked for it. */
async function serveDns({ config, members, now }: Fleetd, random: Random, log: Logger): Promise<Dns | undefined> {
  if (config.dns === undefined) return undefined
  // Loaded only here: most daemons have no such clients.
  const { createDns } = await import('../../api/dns/index.ts')
  const dns = await createDns({ address: config.dns, members: () => members()?.members() ?? [], now, random, log })
  log.info({ address: dns.address }, `DNS is served on ${dns.address}`)
  return dns
}

/** `--oci`: serves clients of registries. Undefined where nobody asked for it. */
async function serveRegistry(fleetd: Fleetd, log: Logger): Promise<Registry | undefined> {
  const { config, store, images, retention, pushes, trust, audit, dataDir } = fleetd
  if (config.oci === undefined) return undefined
  // Loaded only here: most daemons have no such clients.
  const { createRegistry } = await import('../../api/oci/index.ts')
  const registry = await createRegistry({
    store,
    images,
    pushes: notingPushes(pushes, audit),
    directory: dataDir.path,
    log,
    node: trust.self,
    assertMayPush: () => assertMayPush(trust.demand(), trust.self),
    makeRoom: retention.makeRoom,
  })
  const address = await registry.listen(config.oci)
  log.info({ address }, `a registry for container images is at ${address}`)
  return registry
}

/** `--fleetlock`: serves who asks before it restarts this host. Undefined where nobody asked for it. */
async function serveFleetLock(fleetd: Fleetd, log: Logger): Promise<FleetLock | undefined> {
  const { config, reboots, labels } = fleetd
  if (config.fleetlock === undefined) return undefined
  // Loaded only here: most daemons have no such clients.
  const { createFleetLock } = await import('../../api/fleetlock/index.ts')
  const fleetlock = await createFleetLock({ reboots, group: () => labels().group, log })
  const address = await fleetlock.listen(config.fleetlock)
  log.info({ address }, `FleetLock is served at http://${address}`)
  return fleetlock
}

/** What is pushed to this node's registry is told to its audit log. */
const notingPushes = (pushes: Pushes, audit: Audit): Pushes => ({
  ...pushes,
  async publish(push) {
    await pushes.publish(push)
    const { repository, reference, pushed } = push
    audit.note({
      kind: pushed === null ? 'image-removed' : 'image-added',
      subject: `${repository}:${reference}`,
      by: 'a client of the registry',
      text: `${repository}:${reference} was ${pushed === null ? 'deleted from' : 'pushed to'} the fleet's registries here`,
      detail: pushed === null ? {} : { image: pushed.image },
    })
  },
})

import { parseEndpoint } from '../../protocol/index.ts'
import { isLoopback, isUnix, isWildcard } from './addresses.ts'
import type { Config } from './schema.ts'

/** Returns an error message for each combination of settings that are valid alone but conflict with each other. */
export const conflictsIn = (config: Config): string[] => [
  ...accessConflicts(config),
  ...networkConflicts(config),
  ...layerConflicts(config),
]

const EXPOSED = 'can be reached from other hosts without authentication, which gives them full control of this daemon'

function* accessConflicts(config: Config): Generator<string> {
  const hasToken = (config.apiTokenFile ?? config.metricsTokenFile) !== undefined
  const open = !hasToken && config.api.find(text => !isUnix(text) && !isLoopback(text))
  if (open)
    yield `api: ${open} ${EXPOSED}; use loopback or unix:PATH, or enable token authentication and TLS with --api-token-file FILE (create it with: (umask 077; openssl rand -hex 32 > FILE))`
  if (config.metricsTokenFile !== undefined && config.api.every(isUnix))
    yield 'metricsTokenFile needs a TCP address to scrape; add one to "api" beside the socket, such as 0.0.0.0:7981'
  if (config.metricsTokenFile !== undefined && config.apiTokenFile === undefined && !config.api.some(isUnix))
    yield 'api: with only metricsTokenFile, fleetctl could use none of these addresses; add unix:PATH, or set apiTokenFile too'
  if ((config.apiCertFile === undefined) !== (config.apiKeyFile === undefined))
    yield 'apiCertFile and apiKeyFile must be set together; set neither to have them generated'
  if (config.apiCertFile !== undefined && !hasToken) yield 'apiCertFile requires a token; set one with --api-token-file'
  if (config.serfRpc !== undefined && !(config.serfRpcAuthFile ?? config.serfRpcAuth) && !isLoopback(config.serfRpc))
    yield `serfRpc: ${config.serfRpc} ${EXPOSED}; set a token with --serf-rpc-auth-file, or use loopback`
}

function* networkConflicts(config: Config): Generator<string> {
  if (config.metered && config.class !== 'intermittent')
    yield 'metered: only an intermittent host can be metered, since the others watch each other every second; add --class intermittent'
  if (config.advertise.some(text => parseEndpoint(text)?.port === 0))
    yield 'advertise needs HOST:PORT with an explicit port when the listen setting uses port 0 (a random port)'
  if (config.interface.length > 0 && config.advertise.length > 0)
    yield 'the "interface" and "advertise" settings both control which addresses are advertised; set only one'
  if (config.interface.length > 0 && !config.listen.every(isWildcard))
    yield 'the "interface" setting has no effect when "listen" is a specific address; remove one of the two settings, or listen on 0.0.0.0:PORT'
}

function* layerConflicts({ layers, stateful, services, promises }: Config): Generator<string> {
  for (const [name, { driver }] of Object.entries(layers))
    if (stateful && driver === 'instance')
      yield `layers.${name}: this host is stateful, so it cannot use the instance driver, which destroys a host along with its disks; use the machine, exec, service or process driver`
  const machine = Object.keys(layers).find(name => layers[name]!.driver === 'machine')
  for (const [name, { driver }] of Object.entries(layers))
    if (machine !== undefined && name !== machine && ['machine', 'agent', 'instance'].includes(driver))
      yield `layers.${name}: layer ${machine} replaces the whole system, including fleetd, so the host cannot also have a layer with the ${driver} driver`
  const known = Object.keys(layers).join(', ') || 'none'
  for (const [section, entries] of Object.entries({ services, promises }))
    for (const [name, { layer }] of Object.entries<{ layer?: string | undefined }>(entries))
      if (layer !== undefined && layers[layer] === undefined)
        yield `${section}.${name}.layer: this host has no layer ${JSON.stringify(layer)}; its layers are ${known}`
}

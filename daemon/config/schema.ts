import { isIP } from 'node:net'
import { homedir, hostname } from 'node:os'
import { join, resolve } from 'node:path'
import * as z from 'zod'
import {
  FleetError,
  fields,
  isToken,
  LIMITS,
  parseLaunchToken,
  recordSchema,
  settings,
  toFleetError,
} from '../../protocol/index.ts'
import type { Amount, ByteBudget } from '../../rollout/index.ts'
import { layerSchema } from '../host/drivers/index.ts'
import { type HandlerSpec, parseHandlerSpec } from '../host/handlers/spec.ts'
import { promisesSchema } from '../host/promises/config.ts'
import { servicesSchema } from '../host/services/config.ts'
// Imported directly, not through the folder's index, so that --help and --check-config do not load libp2p.
import { endpointOf, parseAddress } from '../network/address.ts'

const { duration } = settings

/** Parses an address into host and port. Undefined if it is invalid. */
function endpoint(text: string): { host: string; port: number } | undefined {
  try {
    return endpointOf(parseAddress(text))
  } catch (error) {
    if (error instanceof FleetError) return undefined
    throw error
  }
}

const peerAddress = z
  .string()
  .refine(text => endpoint(text) !== undefined, 'expected HOST:PORT, [IPV6]:PORT or /ip4/HOST/tcp/PORT')

const advertised = peerAddress.refine(text => {
  const found = endpoint(text)
  return found === undefined || (found.port !== 0 && found.host !== '0.0.0.0' && found.host !== '::')
}, 'expected an address that others can dial, with its port')

const interfaceName = z
  .string()
  .refine(
    text => /^[^\s/]{1,15}$/.test(text) && isIP(text) === 0,
    'expected the name of a network interface, such as eth0',
  )

const joinTarget = z
  .string()
  .refine(
    text => isToken(text) || endpoint(text) !== undefined,
    'expected an invite token (fleet1....) or the HOST:PORT of a member',
  )

const launchToken = z.string().transform((text, context): string => {
  try {
    parseLaunchToken(text)
    return text
  } catch (error) {
    context.addIssue({ code: 'custom', message: toFleetError(error).message })
    return z.NEVER
  }
})

const isLoopback = (text: string): boolean =>
  /^(localhost|127(\.\d{1,3}){3}|\[::1\]):\d+$/.test(text) && endpoint(text) !== undefined
const isUnix = (text: string): boolean => text.startsWith('unix:')
const apiAddress = z
  .string()
  .refine(
    text => (isUnix(text) ? text.length > 'unix:'.length : endpoint(text) !== undefined && !text.startsWith('/')),
    'expected unix:PATH or HOST:PORT',
  )

/** Each limited zone needs its own token bucket. */
const MAX_ZONE_LIMITS = 256
/** Budget usage is saved to disk periodically, so the window must be much longer than that interval. */
const MIN_BUDGET_WINDOW_MS = 60_000

/**
 * Handlers share a few execution slots. Instead of more handlers, use one script that dispatches on its environment.
 */
const MAX_HANDLERS = 64

const handlerSpec = z.string().transform((text, context): HandlerSpec => {
  try {
    return parseHandlerSpec(text)
  } catch (error) {
    context.addIssue({ code: 'custom', message: toFleetError(error).message })
    return z.NEVER
  }
})

const serfAddress = z
  .string()
  .refine(text => endpoint(text) !== undefined && !text.startsWith('/'), 'expected HOST:PORT or [IPV6]:PORT')

const dnsAddress = z
  .string()
  .refine(text => isIP(endpoint(text)?.host ?? '') !== 0 && !text.startsWith('/'), 'expected IP:PORT or [IPV6]:PORT')

const ociAddress = z
  .string()
  .refine(
    isLoopback,
    'expected HOST:PORT on loopback: the registry has no TLS or authentication, so any client that reaches it can push',
  )

const fleetlockAddress = z
  .string()
  .refine(isLoopback, 'expected HOST:PORT on loopback: FleetLock has no authentication and serves only this host')

const webAddress = z
  .string()
  .refine(
    text => text === 'off' || isLoopback(text),
    'expected HOST:PORT on loopback, or off: the web page has no authentication; from another host, use ssh -L',
  )

const { name, zone, group, tags } = recordSchema.shape

/** The labels of a node that configures none. An invite may override them. */
export const DEFAULT_LABELS = { class: 'cloud', zone: 'default', group: 'default', tags: {} } as const

/** The default data directory. `fleetctl` looks for the daemon's socket there. */
export const defaultDataDir = (): string =>
  process.getuid?.() === 0 ? '/var/lib/fleetd' : join(homedir(), '.local/share/fleetd')

/** Turns a host name into a valid node name. */
export function nameFromHost(host: string): string {
  const fit = host
    .replace(/[^A-Za-z0-9._-]+/g, '-')
    .replace(/^[^A-Za-z0-9]+/, '')
    .slice(0, LIMITS.name)
    .replace(/[^A-Za-z0-9]+$/, '')
  return fit === '' ? 'node' : fit
}

/** A size such as `10GiB`, or a percentage of the disk such as `20%`. */
const amount = (otherwise: string) =>
  z
    .string()
    .default(otherwise)
    .transform((text, context): Amount => {
      const share = /^(\d{1,3}(?:\.\d{1,6})?)\s*%$/.exec(text)
      if (share !== null && Number(share[1]) <= 100) return { share: Number(share[1]) / 100 }
      const bytes = bytesIn(text)
      if (bytes !== undefined) return { bytes }
      context.addIssue({
        code: 'custom',
        message: 'expected a size such as 10GiB, or a percentage of the disk such as 20%',
      })
      return z.NEVER
    })
/** Parses a size such as `10GiB` into bytes. Undefined if it is invalid. */
function bytesIn(text: string): number | undefined {
  const [, digits = '', unit = ''] = /^(\d{1,12}(?:\.\d{1,6})?)\s*([A-Za-z]*)$/.exec(text) ?? []
  const value = Math.round(Number(digits) * (BYTES[unit.toLowerCase()] ?? Number.NaN))
  return digits !== '' && value <= Number.MAX_SAFE_INTEGER ? value : undefined
}
const BYTES: Readonly<Record<string, number>> = {
  '': 1,
  b: 1,
  kib: 2 ** 10,
  mib: 2 ** 20,
  gib: 2 ** 30,
  tib: 2 ** 40,
  kb: 1e3,
  mb: 1e6,
  gb: 1e9,
  tb: 1e12,
}

/** Bytes per second, as `4MiB` or `4MiB/s`. */
const rate = z.string().transform((text, context): number => {
  const bytes = bytesIn(text.replace(/\/s$/, ''))
  if (bytes !== undefined && bytes >= LIMITS.lowestRate) return bytes
  context.addIssue({
    code: 'custom',
    message: `expected bytes per second, such as 4MiB, at least ${LIMITS.lowestRate} bytes`,
  })
  return z.NEVER
})
const zoneRates = z
  .record(recordSchema.shape.zone, rate)
  .refine(zones => Object.keys(zones).length <= MAX_ZONE_LIMITS, `expected at most ${MAX_ZONE_LIMITS} zones`)
  .default({})

const budget = z.string().transform((text, context): ByteBudget => {
  const [size = '', time = ''] = text.split('/')
  const bytes = bytesIn(size)
  const window = duration.safeParse(time)
  if (bytes !== undefined && window.success && window.data >= MIN_BUDGET_WINDOW_MS)
    return { bytes, window: window.data }
  context.addIssue({ code: 'custom', message: 'expected a size and a time of at least a minute, such as 500MiB/24h' })
  return z.NEVER
})

/** Every setting, with its default. Durations are parsed into milliseconds. */
export const configSchema = z.strictObject({
  dataDir: z
    .string()
    .min(1)
    .default(defaultDataDir)
    .transform(dir => resolve(dir)),
  name: name.default(() => nameFromHost(hostname())),
  listen: z.array(peerAddress).min(1).max(LIMITS.addresses).default(['0.0.0.0:7946', '[::]:7946']),
  advertise: z.array(advertised).max(LIMITS.addresses).default([]),
  interface: z
    .preprocess(value => (typeof value === 'string' ? [value] : value), z.array(interfaceName).max(LIMITS.addresses))
    .default([]),
  init: z.boolean().default(false),
  operatorKey: z
    .string()
    .min(1)
    .default(() => join(homedir(), '.config/fleetctl/operator.key')),
  join: z.array(joinTarget).max(256).default([]),
  replaces: launchToken.optional(),
  stateful: z.boolean().default(false),
  releases: z.boolean().optional(),
  agentLayer: z.boolean().optional(),
  releaseUsers: z.array(z.string().min(1).max(129)).max(256).optional(),
  class: fields.knownClass.default(DEFAULT_LABELS.class),
  zone: zone.default(DEFAULT_LABELS.zone),
  group: group.default(DEFAULT_LABELS.group),
  tag: tags.default({}),
  mdns: z.boolean().default(true),
  lanOnly: z.boolean().default(false),
  relay: z.boolean().default(true),
  profile: z.enum(['lan', 'wan', 'local']).default('lan'),
  voterTimeout: duration.default(120_000),
  reapAfter: settings.longDuration(1_000).default(24 * 3_600_000),
  eventHandler: z
    .array(handlerSpec)
    .max(MAX_HANDLERS)
    .refine(
      specs => new Set(specs.map(({ text }) => text)).size === specs.length,
      'the same event handler is listed twice, so its script would run twice for each event',
    )
    .default([]),
  handlerTimeout: duration.default(60_000),
  handlerConcurrency: z.number().int().min(1).max(64).default(8),
  api: z.array(apiAddress).min(1).max(16).optional(),
  apiTokenFile: z.string().min(1).optional(),
  apiCertFile: z.string().min(1).optional(),
  apiKeyFile: z.string().min(1).optional(),
  web: webAddress.optional(),
  serfRpc: serfAddress.optional(),
  serfRpcAuthFile: z.string().min(1).optional(),
  /** Serf's `rpc_auth`, which `fleetd agent` has validated. Coerced, so that no error ever quotes it. */
  serfRpcAuth: z.coerce.string().optional(),
  dns: dnsAddress.optional(),
  oci: ociAddress.optional(),
  fleetlock: fleetlockAddress.optional(),
  quota: amount('20%'),
  minFree: amount('3%'),
  uploadLimit: rate.optional(),
  downloadLimit: rate.optional(),
  zoneUploadLimit: zoneRates,
  zoneDownloadLimit: zoneRates,
  zoneBudget: budget.optional(),
  logLevel: z.enum(['trace', 'debug', 'info', 'warn', 'error']).default('info'),
  logFormat: z.enum(['json', 'pretty']).default(() => (process.stderr.isTTY ? 'pretty' : 'json')),
  layers: z
    .record(name, layerSchema)
    .refine(layers => Object.keys(layers).length <= LIMITS.layers, `expected at most ${LIMITS.layers} layers`)
    .default({}),
  services: servicesSchema.default({}),
  promises: promisesSchema.default({}),
})

/** The configuration after flags, environment variables and files have been merged. */
export type Config = Omit<z.infer<typeof configSchema>, 'api'> & {
  /**
   * `unix:PATH` or `HOST:PORT`; never empty. TCP addresses use TLS if `apiTokenFile` is set, and are loopback
   * otherwise.
   */
  readonly api: readonly string[]
}

/**
 * Applies defaults to merged settings. Throws ZodError for an invalid setting, and `bad-input` for conflicting ones.
 */
export function complete(given: Readonly<Record<string, unknown>>): Config {
  const { api, ...config } = configSchema.parse(given)
  const open = config.apiTokenFile === undefined && api?.find(address => !isUnix(address) && !isLoopback(address))
  if (open)
    throw new FleetError(
      'bad-input',
      `api: ${open} can be reached from other hosts, which would give them full control of this daemon; use loopback or unix:PATH, or enable token authentication and TLS with --api-token-file FILE (create it with: (umask 077; openssl rand -hex 32 > FILE))`,
    )
  if ((config.apiCertFile === undefined) !== (config.apiKeyFile === undefined))
    throw new FleetError(
      'bad-input',
      'apiCertFile and apiKeyFile must be set together; set neither to have them generated',
    )
  if (config.apiCertFile !== undefined && config.apiTokenFile === undefined)
    throw new FleetError('bad-input', 'apiCertFile requires a token; set one with --api-token-file')
  if (config.serfRpc !== undefined && !(config.serfRpcAuthFile ?? config.serfRpcAuth) && !isLoopback(config.serfRpc))
    throw new FleetError(
      'bad-input',
      `serfRpc: ${config.serfRpc} can be reached from other hosts, which would give them full control of this daemon; set a token with --serf-rpc-auth-file, or use loopback`,
    )
  if (config.interface.length > 0 && config.advertise.length > 0)
    throw new FleetError('bad-input', 'interface and advertise both choose the addresses to advertise; set only one')
  if (
    config.interface.length > 0 &&
    !config.listen.every(text => ['0.0.0.0', '::'].includes(endpoint(text)?.host ?? ''))
  )
    throw new FleetError(
      'bad-input',
      'interface has no effect on a listen address that names a host; remove one of them, or listen on 0.0.0.0:PORT',
    )
  const surging = Object.entries(config.layers).find(([, { driver }]) => driver === 'instance')
  if (config.stateful && surging !== undefined)
    throw new FleetError(
      'bad-input',
      `layers.${surging[0]}: this host is stateful, and the instance driver destroys a host along with its disks; use the exec, service or process driver`,
    )
  const named = [
    ...Object.entries(config.services).map(([name, { layer }]) => ({ setting: `services.${name}.layer`, layer })),
    ...Object.entries(config.promises).map(([name, { layer }]) => ({ setting: `promises.${name}.layer`, layer })),
  ]
  for (const { setting, layer } of named)
    if (layer !== undefined && config.layers[layer] === undefined)
      throw new FleetError(
        'bad-input',
        `${setting}: this host has no layer ${JSON.stringify(layer)}; its layers are ${Object.keys(config.layers).join(', ') || 'none'}`,
      )
  return { ...config, api: api ?? [`unix:${join(config.dataDir, 'fleetd.sock')}`] }
}

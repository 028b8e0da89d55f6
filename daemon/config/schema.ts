import { isIP } from 'node:net'
import { homedir, hostname } from 'node:os'
import { join, resolve } from 'node:path'
import * as z from 'zod'
import {
  completeAddress,
  fields,
  LIMITS,
  parseEndpoint,
  parseLaunchToken,
  parseSize,
  recordSchema,
  settings,
  sizeAmbiguity,
  toFleetError,
} from '../../protocol/index.ts'
import type { Amount, ByteBudget } from '../../rollout/index.ts'
import { layerSchema } from '../host/drivers/index.ts'
import { type HandlerSpec, parseHandlerSpec } from '../host/handlers/spec.ts'
import { networkSchema } from '../host/private-network/config.ts'
import { promisesSchema } from '../host/promises/config.ts'
import { servicesSchema } from '../host/services/config.ts'
import {
  advertisedAddress,
  apiAddress,
  dnsAddress,
  fleetlockAddress,
  joinTarget,
  listenAddresses,
  ociAddress,
  serfAddress,
  webAddress,
} from './addresses.ts'

const { duration } = settings

const interfaceName = z
  .string()
  .refine(
    text => /^[^\s/]{1,15}$/.test(text) && isIP(text) === 0,
    'expected the name of a network interface, such as eth0',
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

/** The maximum number of zones with a rate limit. Each such zone needs its own token bucket. */
const MAX_ZONE_LIMITS = 256
/** The shortest period for `--zone-budget`. It must be much longer than the interval at which usage is saved. */
const MIN_BUDGET_WINDOW_MS = 60_000

/**
 * The maximum number of event handlers. More would be of little use, because only a few run at once and a single script
 * can handle many event types.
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

export const LOG_LEVEL_ALIASES: ReadonlyMap<unknown, string> = new Map([
  ['warning', 'warn'],
  ['err', 'error'],
])
const logLevel = z.preprocess(
  given => LOG_LEVEL_ALIASES.get(String(given).toLowerCase()) ?? given,
  z.enum(['trace', 'debug', 'info', 'warn', 'error']),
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
      const share = /^(\d{1,3}(?:\.\d{1,6})?)\s*%$/.exec(text.trim())
      if (share !== null && Number(share[1]) <= 100) return { share: Number(share[1]) / 100 }
      const bytes = parseSize(text)
      if (bytes !== undefined) return { bytes }
      context.addIssue({
        code: 'custom',
        message: sizeAmbiguity(text) ?? 'expected a size such as 10GiB, or a percentage of the disk such as 20%',
      })
      return z.NEVER
    })

/** Bytes per second, as `4MiB` or `4MiB/s`. */
const rate = z.string().transform((text, context): number => {
  const bytes = parseSize(text.trim().replace(/\/s$/, ''))
  if (bytes !== undefined && bytes >= LIMITS.lowestRate) return bytes
  context.addIssue({
    code: 'custom',
    message:
      sizeAmbiguity(text) ??
      `expected bytes per second, such as 4MiB; the rate must be at least ${LIMITS.lowestRate} bytes per second`,
  })
  return z.NEVER
})
const zoneRates = z
  .record(recordSchema.shape.zone, rate)
  .refine(zones => Object.keys(zones).length <= MAX_ZONE_LIMITS, `expected at most ${MAX_ZONE_LIMITS} zones`)
  .default({})

const budget = z.string().transform((text, context): ByteBudget => {
  const [size = '', time = ''] = text.split('/')
  const bytes = parseSize(size)
  const window = duration.safeParse(time)
  if (bytes !== undefined && window.success && window.data >= MIN_BUDGET_WINDOW_MS)
    return { bytes, window: window.data }
  context.addIssue({
    code: 'custom',
    message: 'expected SIZE/PERIOD with a period of at least a minute, such as 500MiB/24h',
  })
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
  listen: listenAddresses.default(['0.0.0.0:7946', '[::]:7946']),
  advertise: z.array(advertisedAddress).max(LIMITS.addresses).default([]),
  interface: z.array(interfaceName).max(LIMITS.addresses).default([]),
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
  network: networkSchema,
  class: fields.knownClass.default(DEFAULT_LABELS.class),
  metered: z.boolean().default(false),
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
  metricsTokenFile: z.string().min(1).optional(),
  apiCertFile: z.string().min(1).optional(),
  apiKeyFile: z.string().min(1).optional(),
  web: webAddress.optional(),
  webAccess: z.enum(['owner', 'all']).optional(),
  serfRpc: serfAddress.optional(),
  serfRpcAuthFile: z.string().min(1).optional(),
  dns: dnsAddress.optional(),
  oci: ociAddress.optional(),
  ociKeep: z.number().int().min(0).optional(),
  fleetlock: fleetlockAddress.optional(),
  quota: amount('20%'),
  minFree: amount('3%'),
  uploadLimit: rate.optional(),
  downloadLimit: rate.optional(),
  zoneUploadLimit: zoneRates,
  zoneDownloadLimit: zoneRates,
  zoneBudget: budget.optional(),
  logLevel: logLevel.prefault('info'),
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
   * The API's listen addresses (at least one), each `unix:PATH` or `HOST:PORT`. TCP addresses use TLS if a token file
   * is set, and must be loopback addresses otherwise.
   */
  readonly api: readonly string[]
  /** Serf's `rpc_auth`. Only `fleetd agent` sets it. */
  readonly serfRpcAuth?: string
}

/** Applies defaults to merged settings. Throws ZodError for an invalid setting. */
export function complete(given: Readonly<Record<string, unknown>>): Config {
  const { api, ...parsed } = configSchema.parse(given)
  const port = parseEndpoint(parsed.listen[0]!)!.port
  return {
    ...parsed,
    advertise: parsed.advertise.map(text => completeAddress(text, { port })),
    api: api ?? [`unix:${join(parsed.dataDir, 'fleetd.sock')}`],
  }
}

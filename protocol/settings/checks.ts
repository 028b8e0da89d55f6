import * as z from 'zod'
import { splitHostPort } from '../input/address.ts'
import { duration } from './durations.ts'
import { command, text } from './text.ts'
import { expand } from './variables.ts'

const threshold = z.number().int().min(1).max(100)

/**
 * Replaces each variable with a placeholder for validation, since only hosts know the real values. The placeholder is
 * `1`, which is valid as both a host and a port.
 */
const withSamples = (template: string): string => expand(template, () => '1')

const isHostAndPort = (template: string): boolean => (splitHostPort(withSamples(template))?.port ?? 0) > 0

const httpUrl = z.url({ protocol: /^https?$/ })

export const checkFields = {
  /** The URL to request. The check passes on a 2xx or 3xx response. */
  http: z
    .string()
    .trim()
    .refine(
      url => httpUrl.safeParse(withSamples(url)).success,
      'Invalid URL; expected one such as http://127.0.0.1:8080/',
    )
    .optional(),
  /**
   * How to verify the certificate of an `https:` URL. By default it is checked against the system's CAs and the URL's
   * host name.
   */
  tls: z
    .strictObject({
      /** A PEM file with the CAs to trust, absolute or relative to the slot. */
      ca: text.min(1).optional(),
      /** The name to send and to expect in the certificate. */
      serverName: z.string().min(1).max(253).optional(),
      skipVerify: z.boolean().optional(),
    })
    .optional(),
  /**
   * The address to connect to: HOST:PORT, [IPV6]:PORT, or just a port for loopback. The check passes if the connection
   * is accepted.
   */
  tcp: z
    .string()
    .overwrite(text => text.replace(/^:?(?=(\d+|\$\{FLEET_PORT\})$)/, '127.0.0.1:'))
    .refine(isHostAndPort, 'expected HOST:PORT')
    .optional(),
  /** A command, run in the slot. Passes on exit 0. */
  exec: command.optional(),
  /** The time from the end of one check to the start of the next. */
  interval: duration.default(1_000),
  timeout: duration.default(1_000),
  /** The number of consecutive failures after which the check is failing. */
  failures: threshold.default(3),
  /** The number of consecutive successes after which the check is passing. */
  successes: threshold.default(1),
}

const KINDS = ['http', 'tcp', 'exec'] as const

const checkSchema = z
  .strictObject({
    name: z.string().min(1).max(64).optional(),
    ...checkFields,
    /** How long after a start failures do not count, unless the check has passed. */
    startPeriod: duration.optional(),
  })
  .refine(
    check => KINDS.filter(kind => check[kind] !== undefined).length === 1,
    'a check must have exactly one of http, tcp and exec',
  )
  .refine(check => check.tls === undefined || /^https:/i.test(check.http ?? ''), {
    path: ['tls'],
    message: 'tls applies only to a check with an https:// URL',
  })
type GivenCheck = z.infer<typeof checkSchema>
export type CheckConfig = GivenCheck & { name: string }

/** Names each unnamed check after its kind: `http`, then `http-2`. */
function named(checks: GivenCheck[]): CheckConfig[] {
  const taken = new Set(checks.map(({ name }) => name))
  return checks.map(check => {
    if (check.name !== undefined) return { ...check, name: check.name }
    const kind = KINDS.find(each => check[each] !== undefined) ?? 'check'
    let name: string = kind
    for (let count = 2; taken.has(name); count++) name = `${kind}-${count}`
    taken.add(name)
    return { ...check, name }
  })
}

export const checksSchema = z
  .array(checkSchema)
  .max(32)
  .transform(named)
  .refine(checks => new Set(checks.map(({ name }) => name)).size === checks.length, 'two checks have the same name')
  .default([])

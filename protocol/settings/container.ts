import * as z from 'zod'
import { text } from './text.ts'
import { expand } from './variables.ts'

// Parses `ports` and `volumes` in Compose syntax, and normalizes both to the short form. The validators return an error
// message for an invalid entry. Entries may contain variables, so each host validates them again after expansion.

/** A placeholder for variables while a template is validated. No setting can contain this character. */
const VARIABLE = '\0'
const masked = (template: string): string => expand(template, () => VARIABLE)

const PORT = /^(?:(?:(.+):)?([\d\0-]*):)?([\d\0-]+)(?:\/(tcp|udp|sctp|\0))?$/i
const PORT_SYNTAX = 'expected [[ADDRESS:]HOST_PORT:]CONTAINER_PORT[/udp], such as "8080:80"'

/** Counts the ports in `80` or `80-89`. Returns 0 for an invalid range, and NaN if the range contains a variable. */
function countPorts(range: string): number {
  if (range.includes(VARIABLE)) return Number.NaN
  const [, first, last = first] = /^(\d+)(?:-(\d+))?$/.exec(range) ?? []
  return Number(first) >= 1 && Number(last) <= 65_535 ? Math.max(0, Number(last) - Number(first) + 1) : 0
}

function isAddress(address: string): boolean {
  const bare = address.replace(/^\[(.*)\]$/, '$1')
  return bare.includes(VARIABLE) || z.ipv4().safeParse(address).success || z.ipv6().safeParse(bare).success
}

export function portProblem(template: string): string | undefined {
  const [, address, published, target] = PORT.exec(masked(template)) ?? []
  if (target === undefined || (published === '' && address === undefined)) return PORT_SYNTAX
  if (address !== undefined && !isAddress(address)) return 'expected an IP address before the ports, not a name'
  const inside = countPorts(target)
  const outside = published ? countPorts(published) : inside
  if (inside === 0 || outside === 0) return 'expected ports from 1 to 65535, with any range written as LOW-HIGH'
  return inside > 1 && outside > 0 && inside !== outside
    ? 'expected host and container port ranges of the same length'
    : undefined
}

export interface Volume {
  /** A name or a path. Undefined for an anonymous volume. */
  readonly source: string | undefined
  readonly target: string
  readonly options: readonly string[]
}

const VOLUME_OPTIONS = ['ro', 'rw', 'z', 'Z', 'nocopy', 'create', 'cached', 'delegated', 'consistent']

export function splitVolume(volume: string): Volume {
  const [first = '', second, ...rest] = volume.split(':')
  const options = rest.length === 0 ? [] : rest.join(':').split(',')
  return second === undefined
    ? { source: undefined, target: first, options }
    : { source: first, target: second, options }
}

export function volumeProblem(template: string): string | undefined {
  if (/\p{Cc}/u.test(template)) return 'expected a volume specification without control characters'
  const { source, target, options } = splitVolume(masked(template))
  if (!/^[/\0]/.test(target) || /^[/.]*$/.test(target))
    return 'expected [SOURCE:]TARGET[:ro] with an absolute TARGET other than /, such as "data:/var/lib/app"'
  if ([source ?? '', target].some(path => path.split('/').includes('..'))) return 'expected paths without ".."'
  if (source !== undefined && !/^(\.$|\.?\/|\0|[A-Za-z0-9][\w.\0-]*($|\/))/.test(source))
    return 'expected a volume name, a ./path below FLEET_DATA or an absolute path before the colon'
  if (options.includes('ro') && options.includes('rw')) return 'expected ro or rw, not both'
  return options.every(option => VOLUME_OPTIONS.includes(option))
    ? undefined
    : `expected each volume option to be one of ${VOLUME_OPTIONS.join(', ')}`
}

const numberOrText = z.union([z.number(), text])

const longPort = z.strictObject({
  target: numberOrText,
  published: numberOrText.optional(),
  host_ip: text.optional(),
  protocol: text.optional(),
  // These three keys are accepted for compatibility with Compose, and have no effect.
  name: text.optional(),
  app_protocol: text.optional(),
  mode: z.enum(['host', 'ingress']).optional(),
})

function shortPort(port: number | string | z.infer<typeof longPort>): string {
  if (typeof port !== 'object') return String(port)
  const { host_ip, published, target, protocol } = port
  const before = host_ip === undefined ? (published === undefined ? [] : [published]) : [host_ip, published ?? '']
  return [...before, target].join(':') + (protocol === undefined ? '' : `/${protocol}`)
}

const longVolume = z.strictObject({
  type: z.enum(['volume', 'bind']).optional(),
  source: text.optional(),
  target: text,
  read_only: z.boolean().optional(),
  nocopy: z.boolean().optional(),
})

function shortVolume(volume: string | z.infer<typeof longVolume>): string {
  if (typeof volume === 'string') return volume
  const { type, source, target, read_only, nocopy } = volume
  const path = type === 'bind' && /^\w/.test(source ?? '') ? `./${source}` : source
  const options = [...(read_only ? ['ro'] : []), ...(nocopy ? ['nocopy'] : [])].join(',')
  return [path, target, options || undefined].filter(part => part !== undefined).join(':')
}

const checkedBy = (problemOf: (template: string) => string | undefined): z.ZodString =>
  z
    .string()
    .max(1024)
    .superRefine((template, context) => {
      const message = problemOf(template)
      if (message !== undefined) context.addIssue({ code: 'custom', message })
    })

const portSchema = z
  .union([z.number(), text, longPort], { error: `${PORT_SYNTAX}, or the keys target, published, host_ip and protocol` })
  .transform(shortPort)
  .pipe(checkedBy(portProblem))

const volumeSchema = z
  .union([text, longVolume], {
    error: 'expected "SOURCE:TARGET", or the keys type (volume or bind), source, target, read_only and nocopy',
  })
  .transform(shortVolume)
  .pipe(checkedBy(volumeProblem))

/** Settings that only a container has. */
export const containerFields = {
  ports: z.array(portSchema).max(64).default([]),
  volumes: z.array(volumeSchema).max(64).default([]),
  /** False turns the image's HEALTHCHECK off. */
  healthcheck: z.boolean({ error: 'expected true or false; to define a custom health check, use "checks"' }).optional(),
}

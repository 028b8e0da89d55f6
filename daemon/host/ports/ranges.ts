import * as z from 'zod'
import { type RunSettings, settings } from '../../../protocol/index.ts'
import { endpointOf, isLocalAddress } from '../drivers/index.ts'

const port = z.int().min(1).max(65_535)

/** Ports on every address of the host. Addresses are ignored, because one has many spellings. */
export const rangeSchema = z
  .object({ protocol: z.enum(['tcp', 'udp']), first: port, last: port })
  .refine(({ first, last }) => first <= last)
export type PortRange = z.infer<typeof rangeSchema>

export const rangeOf = ({ port, protocol }: { readonly port: number; readonly protocol: string }): PortRange => ({
  protocol: protocol === 'udp' ? 'udp' : 'tcp',
  first: port,
  last: port,
})

/** Returns the lowest port of `range` that the first overlapping range of `others` has too. */
export function firstShared(range: PortRange, others: readonly PortRange[]): number | undefined {
  const other = others.find(
    ({ protocol, first, last }) => protocol === range.protocol && first <= range.last && range.first <= last,
  )
  return other && Math.max(other.first, range.first)
}

export const overlaps = (range: PortRange, others: readonly PortRange[]): boolean =>
  firstShared(range, others) !== undefined

/**
 * Leaves the kernel's ephemeral ports out of a range of several ports. Outgoing connections get such ports, and a rule
 * for a whole range of them would reject their replies.
 */
export function withoutEphemeral(range: PortRange, ephemeral: Omit<PortRange, 'protocol'>): PortRange[] {
  if (range.first === range.last) return [range]
  const below = { ...range, last: Math.min(range.last, ephemeral.first - 1) }
  const above = { ...range, first: Math.max(range.first, ephemeral.last + 1) }
  return [below, above].filter(({ first, last }) => first <= last)
}

const PUBLISHED = /(?:^|:)(\d+)(?:-(\d+))?:[\d-]+(?:\/(\w+))?$/

/** Returns the host's ports in a container's mapping. Omits a mapping that lets the engine choose any port. */
export function publishedPorts(mapping: string): PortRange[] {
  const [, first, last = first, protocol = 'tcp'] = PUBLISHED.exec(mapping.toLowerCase()) ?? []
  const { data } = rangeSchema.safeParse({ protocol, first: Number(first), last: Number(last) })
  return data === undefined ? [] : [data]
}

/** Like `publishedPorts`, but also omits a range from which the engine chooses one port. */
export const fixedPorts = (mapping: string): PortRange[] =>
  publishedPorts(mapping).filter(({ first, last }) => first === last || /-\d+(\/\w+)?$/.test(mapping))

/** Lists the ports of the host that an app publishes, offers as a service or checks. Variables must be expanded. */
export function declaredPorts({
  ports,
  services,
  checks,
  network,
}: Pick<RunSettings, 'ports' | 'services' | 'checks' | 'network'>): PortRange[] {
  if (network === 'private') return ports.flatMap(publishedPorts)
  const checked = checks.flatMap(check => endpointOf(check) ?? []).filter(({ host }) => isLocalAddress(host))
  return [
    ...ports.flatMap(publishedPorts),
    ...Object.values(services).flatMap(({ port, protocol }) =>
      port === settings.OWN_PORT ? [] : rangeOf({ port, protocol }),
    ),
    ...checked.map(({ port }) => rangeOf({ port, protocol: 'tcp' })),
  ]
}

// Keeps a deployer's container off the ports of other apps on this host. The engine refuses a port only while something
// listens on it, so without this the container would get another app's connections after that app's next restart.
import { FleetError } from '../../../protocol/index.ts'
import { endpointOf, isLocalAddress, type PortUser } from '../../host/drivers/index.ts'

export interface PortRange {
  readonly protocol: string
  readonly first: number
  readonly last: number
}

export interface PortOwner {
  /** Who has the ports, such as "app db". */
  readonly name: string
  readonly ports: readonly PortRange[]
}

const PUBLISHED = /(?:^|:)(\d+)(?:-(\d+))?:[\d-]+(?:\/(\w+))?$/

/** Ignores the host address, which has many spellings. Omits a mapping that lets the engine choose any port. */
function published(mapping: string): PortRange[] {
  const [, first, last = first, protocol = 'tcp'] = PUBLISHED.exec(mapping.toLowerCase()) ?? []
  return first === undefined ? [] : [{ protocol, first: Number(first), last: Number(last) }]
}

export const rangeOf = ({ port, protocol }: { readonly port: number; readonly protocol: string }): PortRange => ({
  protocol: protocol === 'udp' ? 'udp' : 'tcp',
  first: port,
  last: port,
})

/** Lists the ports of the host that an app publishes, offers as a service or checks. Variables must be expanded. */
export function declaredPorts({ run }: Pick<PortUser, 'run'>): PortRange[] {
  const checked = run.checks.flatMap(check => endpointOf(check) ?? []).filter(({ host }) => isLocalAddress(host))
  return [
    ...run.ports.flatMap(published),
    ...Object.values(run.services).map(rangeOf),
    ...checked.map(({ port }) => rangeOf({ port, protocol: 'tcp' })),
  ]
}

/** Throws `unauthorized` if one of the port mappings that a deployer adds to an app could take an owner's port. */
export function assertMayPublish(app: string, mappings: readonly string[], owners: readonly PortOwner[]): void {
  for (const mapping of mappings) {
    const refuse = (why: string): never => {
      throw new FleetError(
        'unauthorized',
        `a deployer key may not add the port ${mapping} to ${app}: ${why}; choose another port, or have an operator deploy the first release that has it`,
      )
    }
    if (mapping.includes('$')) refuse('its variable has no value until the container starts')
    for (const wanted of published(mapping))
      for (const { name, ports } of owners)
        for (const { protocol, first, last } of ports)
          if (protocol === wanted.protocol && first <= wanted.last && wanted.first <= last)
            refuse(`port ${Math.max(first, wanted.first)} belongs to ${name}`)
  }
}

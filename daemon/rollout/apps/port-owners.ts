// Keeps a deployer's container off the ports of other apps on this host. The engine refuses a port only while something
// listens on it, so without this the container would get another app's connections after that app's next restart.
import { isDeepStrictEqual } from 'node:util'
import { FleetError, settings } from '../../../protocol/index.ts'
import { firstShared, type PortRange, publishedPorts } from '../../host/ports/index.ts'

export interface NamedPorts {
  /** Who has the ports, such as "app db". */
  readonly name: string
  readonly ports: readonly PortRange[]
}

/** Throws `unauthorized` if one of the port mappings that a deployer adds to an app could take an owner's port. */
export function assertMayPublish(app: string, mappings: readonly string[], owners: readonly NamedPorts[]): void {
  for (const mapping of mappings) {
    const refuse = (why: string): never => {
      throw new FleetError(
        'unauthorized',
        `a deployer key may not add the port ${mapping} to ${app}: ${why}; choose another port, or have an operator deploy the first release that has it`,
      )
    }
    // The host never chooses another owner's port.
    if (settings.publishesOwnPort(mapping)) continue
    if (mapping.includes('$')) refuse('its variable has no value until the container starts')
    for (const wanted of publishedPorts(mapping))
      for (const { name, ports } of owners) {
        const port = firstShared(wanted, ports)
        if (port !== undefined) refuse(`port ${port} belongs to ${name}`)
      }
  }
}

/** What an app has on this host: the mappings of its current and earlier releases, and the ports that it still owns. */
export interface PortHistory {
  readonly current: readonly string[]
  readonly earlier: readonly string[]
  readonly claimed: readonly PortRange[]
}

/**
 * Checks the mappings of a deployer's release. An earlier release's mapping may return, unless the app has given up its
 * ports and another owner has claimed one.
 */
export function assertMayChangePorts(
  app: string,
  mappings: readonly string[],
  had: PortHistory,
  others: { readonly declared: readonly NamedPorts[]; readonly claimed: readonly NamedPorts[] },
): void {
  const isOwned = (range: PortRange): boolean => had.claimed.some(own => isDeepStrictEqual(own, range))
  for (const mapping of mappings.filter(each => !had.current.includes(each))) {
    if (!had.earlier.includes(mapping)) assertMayPublish(app, [mapping], others.declared)
    if (!publishedPorts(mapping).every(isOwned)) assertMayPublish(app, [mapping], others.claimed)
  }
}

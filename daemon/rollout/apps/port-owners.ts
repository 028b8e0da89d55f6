// Keeps a deployer's container off the ports of other apps on this host. The engine refuses a port only while something
// listens on it, so without this the container would get another app's connections after that app's next restart.
import { FleetError } from '../../../protocol/index.ts'
import { firstShared, type PortRange, publishedPorts } from '../../host/ports/index.ts'

export interface OwnedPorts {
  /** Who has the ports, such as "app db". */
  readonly name: string
  readonly ports: readonly PortRange[]
}

/** Throws `unauthorized` if one of the port mappings that a deployer adds to an app could take an owner's port. */
export function assertMayPublish(app: string, mappings: readonly string[], owners: readonly OwnedPorts[]): void {
  for (const mapping of mappings) {
    const refuse = (why: string): never => {
      throw new FleetError(
        'unauthorized',
        `a deployer key may not add the port ${mapping} to ${app}: ${why}; choose another port, or have an operator deploy the first release that has it`,
      )
    }
    if (mapping.includes('$')) refuse('its variable has no value until the container starts')
    for (const wanted of publishedPorts(mapping))
      for (const { name, ports } of owners) {
        const port = firstShared(wanted, ports)
        if (port !== undefined) refuse(`port ${port} belongs to ${name}`)
      }
  }
}

// Describes this host's apps, and the host itself, as owners of ports.

import { hash, randomUUID } from 'node:crypto'
import { expandRun } from '../../host/drivers/index.ts'
import { declaredPorts, fixedPorts, HOST, type PortOwner, rangeOf } from '../../host/ports/index.ts'
import { type HostApps, runningWorkload } from './host-apps.ts'
import type { AppIsolation } from './isolation.ts'

export function createPortSurvey(apps: HostApps, isolation: AppIsolation): () => Promise<PortOwner[]> {
  const { config, layers, host } = apps
  const servicePorts = (layer: string | undefined) =>
    Object.values(config.services)
      .filter(service => service.layer === layer)
      .map(rangeOf)
  const self: PortOwner = {
    // The daemon's settings can change whenever it starts.
    name: HOST,
    version: randomUUID(),
    isHealthy: true,
    mayTake: undefined,
    declared: servicePorts(undefined),
    published: [],
    isExternal: true,
    pids: async () => [process.pid],
  }

  return async () => {
    const variables = await host.variables()
    const found = [self]
    for (const [name, driver] of [...layers.drivers]) {
      const workload = await runningWorkload(apps, name)
      const run = workload && expandRun(workload.run, variables)
      const checks = config.layers[name]?.checks ?? []
      const { digest } = driver.current()
      const version = hash('sha1', JSON.stringify([digest, run ?? config.layers[name], driver.restartedFor()]))
      found.push({
        name,
        version: digest === undefined || workload?.runtime === 'nothing' ? undefined : version,
        isHealthy: driver.health().health === 'passing',
        mayTake: isolation.coDeployed(name, digest),
        declared: [...declaredPorts(run ?? { checks, ports: [], services: {} }), ...servicePorts(name)],
        published: [
          ...(workload?.runtime === 'container' ? run!.ports.flatMap(fixedPorts) : []),
          ...driver.settings().ownPorts.flatMap(port => ['tcp', 'udp'].map(protocol => rangeOf({ port, protocol }))),
        ],
        isExternal: driver.pids === undefined,
        pids: async () => (workload?.runtime === 'process' ? driver.pids!() : []),
      })
    }
    return found
  }
}

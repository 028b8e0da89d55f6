// Describes this host's apps, and the host itself, as owners of ports.
import { hash, randomUUID } from 'node:crypto'
import { type Driver, expandRun, type LayerConfig, type ProgramHost, type Workload } from '../../host/drivers/index.ts'
import { declaredPorts, fixedPorts, HOST, type PortOwner, rangeOf } from '../../host/ports/index.ts'
import type { ServicesConfig } from '../../host/services/index.ts'
import type { AppIsolation } from './isolation.ts'

export interface PortSurveyInit {
  readonly drivers: ReadonlyMap<string, Pick<Driver, 'current' | 'health' | 'pids' | 'restartedFor'>>
  readonly configured: { readonly layers: Readonly<Record<string, LayerConfig>>; readonly services: ServicesConfig }
  readonly host: Pick<ProgramHost, 'variables'>
  readonly isolation: Pick<AppIsolation, 'coDeployed'>
  /** The workload that a layer runs now. Undefined unless fleetd runs the layer's program itself. */
  running(layer: string): Promise<Workload | undefined>
}

export function createPortSurvey({
  drivers,
  configured,
  host,
  isolation,
  running,
}: PortSurveyInit): () => Promise<PortOwner[]> {
  const servicePorts = (layer: string | undefined) =>
    Object.values(configured.services)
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
    for (const [name, driver] of [...drivers]) {
      const workload = await running(name)
      const run = workload && expandRun(workload.run, variables)
      const checks = configured.layers[name]?.checks ?? []
      const { digest } = driver.current()
      const version = hash('sha1', JSON.stringify([digest, run ?? configured.layers[name], driver.restartedFor()]))
      found.push({
        name,
        version: digest === undefined || workload?.runtime === 'nothing' ? undefined : version,
        isHealthy: driver.health().health === 'passing',
        mayTake: isolation.coDeployed(name, digest),
        declared: [...declaredPorts(run ?? { checks, ports: [], services: {} }), ...servicePorts(name)],
        published: workload?.runtime === 'container' ? run!.ports.flatMap(fixedPorts) : [],
        isExternal: driver.pids === undefined,
        pids: async () => (workload?.runtime === 'process' ? driver.pids!() : []),
      })
    }
    return found
  }
}

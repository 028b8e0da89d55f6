// Describes this host's apps, and the host itself, as owners of ports.
import { randomUUID } from 'node:crypto'
import { type Driver, expandRun, type LayerConfig, type ProgramHost, type Workload } from '../../host/drivers/index.ts'
import {
  declaredPorts,
  HOST,
  type PortOwner,
  type PortSurvey,
  publishedPorts,
  rangeOf,
} from '../../host/ports/index.ts'
import type { ServicesConfig } from '../../host/services/index.ts'
import type { AppIsolation } from './isolation.ts'

export interface PortSurveyInit {
  readonly drivers: ReadonlyMap<string, Pick<Driver, 'current' | 'health' | 'pids'>>
  readonly configured: { readonly layers: Readonly<Record<string, LayerConfig>>; readonly services: ServicesConfig }
  readonly host: Pick<ProgramHost, 'variables'>
  readonly isolation: Pick<AppIsolation, 'coDeployed'>
  /** The workload that a layer runs now. Undefined unless fleetd runs the layer's program itself. */
  running(layer: string): Promise<Workload | undefined>
}

export function createPortSurvey({ drivers, configured, host, isolation, running }: PortSurveyInit): PortSurvey {
  const servicePorts = (layer: string | undefined) =>
    Object.values(configured.services)
      .filter(service => service.layer === layer)
      .map(rangeOf)
  const self: PortOwner = {
    // The daemon's settings can change whenever it starts.
    ...{ name: HOST, version: randomUUID(), isHealthy: true, mayTake: undefined },
    ...{ declared: servicePorts(undefined), published: [], isExternal: true, pids: async () => [process.pid] },
  }

  const mayTake = (app: string) => isolation.coDeployed(app, drivers.get(app)?.current().digest)

  async function owners(): Promise<PortOwner[]> {
    const variables = await host.variables()
    const found = [self]
    for (const [name, driver] of [...drivers]) {
      const workload = await running(name)
      const run = workload && expandRun(workload.run, variables)
      const checks = configured.layers[name]?.checks ?? []
      found.push({
        name,
        version: workload?.runtime === 'nothing' ? undefined : driver.current().digest,
        isHealthy: driver.health().health === 'passing',
        mayTake: mayTake(name),
        declared: [...declaredPorts(run ?? { checks, ports: [], services: {} }), ...servicePorts(name)],
        published: workload?.runtime === 'container' ? run!.ports.flatMap(publishedPorts) : [],
        isExternal: driver.pids === undefined,
        pids: async () => (workload?.runtime === 'process' ? driver.pids!() : []),
      })
    }
    return found
  }
  return { owners, isRestricted: app => mayTake(app) !== undefined }
}

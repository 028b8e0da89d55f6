import { isDeepStrictEqual } from 'node:util'
import { GOING_DOWN } from '../../../rollout/index.ts'
import type { Config } from '../../config/index.ts'
import {
  type LocalView,
  openPrivateNetwork,
  type PrivateNetwork,
  type PrivateNetworkInit,
} from '../../host/private-network/index.ts'
import type { Services } from '../../host/services/index.ts'
import { endpointOf, parseAddress } from '../../network/index.ts'
import type { LayerSet } from '../../rollout/index.ts'
import type { DaemonContext } from './context.ts'

const NOBODY: readonly never[] = []

export const networkConfigOf = ({ network, listen }: Config): PrivateNetworkInit['config'] => ({
  ...network,
  port: network.port ?? endpointOf(parseAddress(listen[0]!)).port,
})

export async function openNetwork({ node, config, live }: DaemonContext): Promise<PrivateNetwork | undefined> {
  const { directory, network, trust, log } = node
  const { group } = await live.expectedLabels()
  return openPrivateNetwork({
    self: network.self,
    dataDir: config.dataDir,
    config: networkConfigOf(config),
    log,
    members: () => directory.members()?.members() ?? NOBODY,
    group: () => directory.members()?.record().group ?? group,
    isRevoked: id => trust.authority()?.revoked.has(id) === true,
    announce(record) {
      const members = directory.members()
      if (!isDeepStrictEqual(members?.record().network, record)) members?.changeRecord({ network: record })
    },
  })
}

export function localView(layers: LayerSet, services: Services, isOutOfService: boolean): LocalView {
  const states = services.states() ?? []
  const apps = layers.all.flatMap(layer => {
    const instances = layers.drivers.get(layer.name)!.settings().privateInstances
    if (instances.length === 0) return []
    const { health = 'unknown', state } = layer.status()
    return { instances, health, isWithdrawn: isOutOfService || GOING_DOWN.includes(state) }
  })
  return { apps, services: (services.offered() ?? []).map((service, at) => ({ ...service, ...states[at]! })) }
}

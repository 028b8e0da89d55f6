import { type Alerts, openAlerts } from '../../alerts/index.ts'
import type { Ledger } from '../../ledger/index.ts'
import type { Cluster } from './cluster.ts'
import type { DaemonContext } from './context.ts'
import type { HostParts } from './host.ts'

export const wireAlerts = (
  { node, memberNetwork, eventBus }: DaemonContext,
  { ledger, host, cluster }: { ledger: Ledger; host: HostParts; cluster: Cluster },
): Promise<Alerts> =>
  openAlerts(node, {
    network: memberNetwork,
    eventBus,
    ledger,
    events: cluster.events,
    peers: host.appPeers,
    logs: host.logs,
    secrets: host.shared.secrets,
  })

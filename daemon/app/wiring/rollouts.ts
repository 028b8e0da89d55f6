import type { RolloutDeps } from '../../api/deps.ts'
import { lastAudited } from '../../cluster/audit/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Ledger } from '../../ledger/index.ts'
import { createNodeOrders, createRollouts, type LayerSet } from '../../rollout/index.ts'
import type { HostParts } from './host.ts'
import type { ImageServices } from './images.ts'

/** Creates the services that accept operators' rollout plans and orders. */
export async function createRolloutServices(
  node: NodeContext,
  { ledger, layers, host }: { ledger: Ledger; layers: LayerSet; host: HostParts },
  { images, holders }: Pick<ImageServices, 'images' | 'holders'>,
): Promise<RolloutDeps> {
  const { documents, audit } = node
  const { drains, consents, hostLock } = host
  const nodeOrders = await createNodeOrders(node, host.shared.drift, drains, consents)
  const rollouts = createRollouts(node, {
    ledger,
    layers,
    drains,
    hostLock,
    hostName: host.name,
    holders,
    requirements: host.requirements,
    appPeers: host.appPeers,
    images,
    audited: await lastAudited(audit),
  })
  documents.subscribe('plan', rollouts.acceptPlan)
  return {
    groups: ledger,
    localLedgers: ledger.host.local,
    plans: ledger.plans,
    rollouts,
    reboots: host.reboots,
    nodeOrders,
    appPeers: host.appPeers,
    ingress: host.ingress,
    requirements: host.requirements,
    reportVoters: ledger.reportVoters,
    recoveries: ledger.recoveries,
  }
}

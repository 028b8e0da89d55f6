import { createDuties, type Fleet, GROUP_DUTIES, type LedgerValue, LOCAL_DUTIES } from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { EffectiveLedger, Ledger } from '../ledger/index.ts'
import { createDutyRunner, type DutyLedger, type DutyRunner, NO_ANSWER } from './duty-runner.ts'
import { isCompiled, labelsOf } from './host-labels.ts'
import type { RequirementsCache } from './placement/requirements.ts'

/** Gives each group's ledger and each local ledger its own machine of duties. */
export interface VoterDuties {
  observe(value: LedgerValue): void
  observeLocal(layer: string, local: EffectiveLedger): void
  stop(): void
}

export function createVoterDuties(node: NodeContext, ledger: Ledger, requirements?: RequirementsCache): VoterDuties {
  const fleet: Fleet = {
    self: node.network.self,
    members: node.directory,
    requirements,
    ownGroup: () => node.labels().group,
    policy: () => node.trust.authority()?.policy,
    labelsOf,
    isCompiled,
  }
  const groups = new Map<string, DutyRunner>()
  const layers = new Map<string, DutyRunner>()
  let isStopped = false

  const ofGroup = (group: string): DutyLedger => ({
    group,
    duties: createDuties(GROUP_DUTIES, fleet, node.random),
    requirements,
    wall: wallClock,
    propose: (action, signal) => ledger.propose(group, action, signal),
  })
  const ofLayer = (group: string, layer: string): DutyLedger => ({
    group,
    duties: createDuties(LOCAL_DUTIES, fleet, node.random),
    wall: node.latest,
    // The layer may follow the group's ledger by now, and the action is not meant for that.
    propose: async (action, signal) =>
      ledger.host.localKeyOf(layer) === layer ? ledger.host.of(layer).propose(action, signal) : NO_ANSWER,
  })

  function observe(value: LedgerValue): void {
    if (isStopped) return
    const { group } = value
    if (!groups.has(group)) groups.set(group, createDutyRunner(node, ofGroup(group)))
    groups.get(group)!.feed({ type: 'ledger', value, plans: ledger.plans.get })
  }

  node.documents.onPolicyChange(() => {
    for (const value of [...groups.keys()].flatMap(group => ledger.known(group) ?? [])) observe(value)
  })
  return {
    observe,
    observeLocal(layer, { value, plans }) {
      if (isStopped) return
      if (!layers.has(layer)) layers.set(layer, createDutyRunner(node, ofLayer(value.group, layer)))
      layers.get(layer)!.feed({ type: 'ledger', value, plans })
    },
    stop() {
      isStopped = true
      for (const runner of [...groups.values(), ...layers.values()]) runner.stop()
    },
  }
}

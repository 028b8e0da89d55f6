import { encodeDocument } from '../../protocol/index.ts'
import type { LedgerValue } from '../../rollout/index.ts'
import { createListeners } from '../base/listeners.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { LedgerContext } from './context.ts'
import { createLedgerTable, type GroupLedgers, type LedgerTable } from './group-ledgers.ts'
import { createHostLedger, type HostLedger } from './local/local.ts'
import type { LocalSyncInit } from './local/local-sync.ts'
import { groupRulesOf, ledgerMembersOf } from './members.ts'
import { createPlans, type Plans } from './plans/plans.ts'
import { createPlanValidator, type PlanValidator } from './plans/validator.ts'
import { groupsOf } from './reconfiguration/electorate.ts'
import { FirstVoterRole } from './reconfiguration/first-voter.ts'
import { HandoverStore } from './reconfiguration/handover-store.ts'
import { createVoterUpkeep, type VoterUpkeep } from './reconfiguration/voter-upkeep.ts'
import { createRecoveries, type Recoveries } from './recovery/recovery.ts'
import { createVoterReport, type VoterReport } from './voter/report.ts'
import { serveVoter } from './voter/server.ts'

/** This node's access to the ledgers of all groups. */
export interface Ledger extends GroupLedgers {
  /**
   * Calls the listener with each new ledger value of any group. The latest value is also delivered again periodically,
   * and when a plan that it refers to arrives.
   */
  subscribe(listener: (value: LedgerValue) => void): void
  /** The ledger that this host's layers follow: either the group's ledger or the host's local ledger. */
  readonly host: HostLedger
  readonly plans: Plans
  readonly validator: PlanValidator
  readonly voters: VoterUpkeep
  readonly reportVoters: VoterReport
  readonly recoveries: Recoveries
  /**
   * Starts polling the ledgers of this node's group and of the groups in which it is a voter. The caller must have
   * loaded the stored plans and recoveries.
   */
  start(group: string): Promise<void>
  stop(): void
}

export function createLedger(
  node: NodeContext,
  local: Pick<LocalSyncInit, 'holdsPermit' | 'selectors'>,
  voterTimeoutMs: number,
): Ledger {
  const { trust, directory, subscriptions, log } = node
  const values = createListeners<[LedgerValue]>()
  const validator = createPlanValidator(node, id => plans.get(id))
  const plans: Plans = createPlans({
    onAdded(plan) {
      const value = groups.known(plan.body.group)
      if (value !== undefined && groups.isCurrent(plan)) values.emit(value)
      if (value?.plan !== plan.id) host.reconcile()
    },
    onEvicted: plan => directory.members()?.dropDocument(encodeDocument('plan', plan.bytes)),
    // Keep every plan during startup. The ledgers that say which plans are needed are not known yet, and membership
    // cannot yet drop its copies. Any excess is evicted when the next plan arrives.
    isNeeded: plan => directory.members() === undefined || groups.isCurrent(plan),
  })
  const handovers = new HandoverStore(node.dataDir, trust)
  const members = ledgerMembersOf(node, plans, handovers)
  const context: LedgerContext = {
    ...node,
    members,
    plans,
    validator,
    handovers,
    rules: groupRulesOf(node),
    selectors: local.selectors,
  }
  const groups: LedgerTable = createLedgerTable(context, values.emit)
  serveVoter(context, groups)
  // One node is the first voter of every new ledger, and can hand that role over for groups that have no ledger yet.
  // Count every known group as having one, in case this node created the ledger and has lost the record of it.
  const begun = async (): Promise<string[]> => [...(await groups.begun()), ...groupsOf(node)]
  const firstVoterRole = new FirstVoterRole(context, begun)
  const host: HostLedger = createHostLedger(context, { groups, ...local })
  const recoveries = createRecoveries(node, groups, plans)

  subscriptions.topic('rollouts', groups.gossip)
  subscriptions.deltasTopic('notice', groups.hear)
  subscriptions.links({
    linkUp(peer) {
      // Reconcile on each new link: a disconnected host may have results to report, or may have missed decisions.
      host.reconcile()
      const { group, class: hostClass } = node.labels()
      // An intermittent host catches up on each new link, since it may go offline again before the next scheduled poll.
      if (hostClass !== 'intermittent' || !groups.has(group)) return
      groups
        .of(group)
        .catchUp(peer)
        .catch(error =>
          log.debug({ group, err: error }, 'failed to get the latest ledger state from a newly connected peer'),
        )
    },
  })

  return {
    ...groups,
    subscribe: values.subscribe,
    host,
    plans,
    validator,
    voters: createVoterUpkeep(context, groups, firstVoterRole, voterTimeoutMs),
    reportVoters: createVoterReport(node, groups, recoveries, host),
    recoveries,
    async start(group) {
      await host.start()
      groups.follow(group)
      for (const votedFor of await groups.restore()) groups.follow(votedFor)
    },
    stop() {
      groups.stop()
      host.stop()
    },
  }
}

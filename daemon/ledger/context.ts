import type { Selector } from '../../protocol/index.ts'
import type { GroupRules, HostLabels } from '../../rollout/index.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { LedgerMembers } from './members.ts'
import type { Plans } from './plans/plans.ts'
import type { PlanValidator } from './plans/validator.ts'
import type { HandoverStore } from './reconfiguration/handover-store.ts'

/** Compiles selectors and matches them against a host's tags. */
export interface Selectors {
  compileSelectors(selectors: readonly Selector[]): Promise<void>
  labelsOf(host: { readonly name: string; readonly tags: Readonly<Record<string, string>> }): HostLabels
}

/** The node's services, and those that the ledgers of all groups share. */
export interface LedgerContext extends NodeContext {
  readonly members: LedgerMembers
  readonly plans: Plans
  readonly validator: PlanValidator
  readonly handovers: HandoverStore
  readonly rules: GroupRules
  readonly selectors: Selectors
}

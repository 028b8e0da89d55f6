import type { Digest, Millis, RolloutPhase } from '../../../protocol/index.ts'
import type { Budget, HistoryEntry, Progress, Register, Terms } from '../state/state.ts'

/** The ledger of fleetd 0.1 and 0.2, which has one rollout for the whole group. */
export interface LegacyValue extends Register, Progress {
  /** Why the rollout is in this phase. Voters compare this text, so the reducer's wording is fixed. */
  readonly reason: string
  /** Each layer's target image, from the last generation that finished and was not rolled back. */
  readonly targets: Readonly<Record<string, Digest>>
  /** Recent generations of all layers, oldest first. */
  readonly history: readonly HistoryEntry<string>[]
  /**
   * Rollouts that have left `history` but still determine which image a layer should run, oldest first. A write by
   * fleetd 0.1 drops this field. The affected layers then keep their current images until the next plan.
   */
  readonly older?: readonly Generation[] | undefined
}

/** A generation, and the phase that it is in or ended in. */
export interface Generation extends Pick<HistoryEntry, 'generation' | 'plan' | 'layer' | 'image'> {
  readonly phase: RolloutPhase
}

/** The fields of a plan that are needed to convert a legacy ledger to the per-app format. */
export interface PlanSummary {
  readonly terms: Terms
  readonly budget: Budget
  readonly previous: Digest | null
  readonly version: string
  readonly signedAt: Millis
}

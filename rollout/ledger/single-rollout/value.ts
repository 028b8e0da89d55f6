// The ledger format with one rollout at a time. It dates from fleetd 0.1, but it is not legacy code, because current
// daemons need it among themselves:
//
// - A group's ledger begins in it. Every node derives the first value by itself, without knowing the other members'
//   versions, and only `start` can carry a conversion. So drains, reboots and write-offs before the first plan use it.
// - `fleetctl upgrade` never converts a ledger, so that the upgrade can be rolled back.
// - A host's local ledgers are stored in it. No release can load them in the per-app format, and this one has no room
//   for that format's targets and reasons.
//
// The format and its reducer are frozen. New features go into ../apps/.

import type { Digest, Millis, NodeId, RolloutPhase } from '../../../protocol/index.ts'
import { emptyBits } from '../state/bits.ts'
import type { Budget, HistoryEntry, Progress, Register, Terms } from '../state/state.ts'

/** The maximum size of a ledger value that fleetd 0.1 and 0.2 can read. */
export const MAX_VALUE_BYTES = 64 * 1024

/** The maximum number of distinct layers that a group can roll out over its lifetime. */
export const MAX_TARGETS = 256

/** How many generations a ledger remembers. The oldest is dropped first. */
export const MAX_HISTORY = 16

/**
 * The size limit of `older`, which lists rollouts that have left `history` but still decide which image a layer should
 * run. All layers share the limit, and the oldest entry is dropped first.
 */
export const MAX_OLDER = 48

/** A ledger with one rollout and one budget for all layers. */
export interface SingleRolloutValue extends Register, Progress {
  readonly format?: undefined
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

/** The fields of a plan that are needed to convert a ledger to the per-app format. */
export interface PlanSummary {
  readonly terms: Terms
  readonly budget: Budget
  readonly previous: Digest | null
  readonly version: string
  readonly signedAt: Millis
}

/** The first value of a group's ledger: no plan, no permits, and the voters that the policy names. */
export function genesis(group: string, voters: readonly NodeId[]): SingleRolloutValue {
  return {
    group,
    version: 0,
    epoch: 1,
    voters,
    successors: null,
    generation: 0,
    plan: null,
    phase: 'idle',
    local: false,
    resumeTo: null,
    wave: 0,
    soakUntil: 0 as Millis,
    reason: '',
    nextToken: 1,
    permits: [],
    ok: emptyBits(0),
    failed: emptyBits(0),
    writtenOff: emptyBits(0),
    targets: {},
    denied: [],
    fenced: [],
    history: [],
    progressAt: 0 as Millis,
  }
}

// A group's ledger: a CASPaxos register that holds the rollout state and the permits. apply.ts is the reducer, apps/
// holds the reducer's rules, and read.ts queries a ledger value. proposer.ts and acceptor.ts are the two Paxos roles.

export { agreesWith, installedIn, type VoterContext, type VoterState, vote } from './acceptor.ts'
export { apply, type GroupRules, genesis, plansNeeded, successor, withRules } from './apply.ts'
export { endOf, isGone } from './apps/history.ts'
export { placementAfter } from './apps/progress.ts'
export { awaitsPreDeploy, jobOf, preDeployOf } from './apps/runs.ts'
export { settled } from './apps/target.ts'
export { type Asker, admit, forbidden, type Sender } from './authorize.ts'
export {
  type Batch,
  type Change,
  changeFor,
  isRoutine,
  lingerMs,
  nextWrite,
  takesBatches,
} from './batch.ts'
export { countBits, hasBit } from './bits.ts'
export { budgetOutsideRollout, disrupts, overAppBudget, overBudget, zoneIn } from './budget.ts'
export { type CatchUp, type CatchUpInput, catchUp, lossText } from './catch-up.ts'
export { type Claim, credibleClaim, isTrustedNotice, MAX_VERSION_JUMP } from './claims.ts'
export { createLedgerClient, type LedgerClient } from './client.ts'
export { type Presence, skippable, vacantSeat } from './departures.ts'
export { countOverflow, isDenied, isFenced, withExclusionsOf } from './exclusions.ts'
export { fastReject } from './fast-reject.ts'
export { KnownEpoch } from './known-epoch.ts'
export { mayCloseEpoch, nextLeaveStep, type SeenEpoch, seeEpoch } from './leaving.ts'
export { leftoversOf } from './leftovers.ts'
export { isForwardableToAll } from './legacy/actions.ts'
export { MAX_LEGACY_BYTES } from './legacy/capacity.ts'
export {
  type Ballot,
  compareBallots,
  decodeOutcome,
  decodeProposal,
  decodeReply,
  decodeRequest,
  decodeValue,
  encodeOutcome,
  encodeProposal,
  encodeReply,
  encodeRequest,
  encodeValue,
  type Proposal,
  type ProposerOutcome,
  type VoterReply,
  type VoterRequest,
} from './messages.ts'
export { noticeDelayMs, noticeSpacingMs, spacingOf } from './notice-pacing.ts'
export { isNewer, type Position } from './position.ts'
export {
  createProposer,
  type Proposer,
  type ProposerEffect,
  type ProposerInput,
} from './proposer.ts'
export type { Prepared } from './proposer-phases.ts'
export * from './read.ts'
export { WRITTEN_OFF } from './readmit.ts'
export { causeOf, describePhase, describeReason } from './reasons.ts'
export { type Absences, dueForReclaim, trackAbsences } from './reclaim.ts'
export { draftRecovery, dropsPlacement, findRecoveryDefect, RECOVERY_CHANCES, recovered } from './recovery.ts'
export { isRefusal, refuse } from './refusal.ts'
export { rosterIndex } from './roster.ts'
export { isSoaking, soakBlockers, soakStallsAt } from './soak.ts'
export {
  activePhase,
  countSettled,
  hasFailed,
  isBehind,
  isForward,
  isOver,
  soakOf,
  stageStart,
  stagesOf,
} from './stages.ts'
export { awaited, stalled } from './stall.ts'
export { firstVoter, type Handovers, inheritedValue, MAX_HANDOVERS, mayExtend } from './succession.ts'
export {
  type ActionOf,
  type App,
  type AppState,
  coversApps,
  coversHost,
  type DataHost,
  type DataRecord,
  type HistoryEntry,
  isHostPermit,
  isPerApp,
  type JobRun,
  type LedgerAction,
  type LedgerValue,
  type Permit,
  type PermitKind,
  type PlanLookup,
  type Refusal,
  type UnavailableMember,
} from './value.ts'
export { createVoter, decodeState, encodeState, type Voter, type VoterStore } from './voter.ts'
export {
  type ChooseVoters,
  chooseWithoutSilent,
  type Electorate,
  fillVoters,
  majorityOf,
  nextVoters,
  type VoterCandidate,
  votersAfterLeave,
  withGone,
} from './voter-selection.ts'

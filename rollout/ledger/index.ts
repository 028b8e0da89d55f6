// A group's ledger: a CASPaxos register that holds the rollout state and the permits. paxos/ is the register, state/ is
// what it holds, and voters/ decides who stores it. reducer/ applies an action through formats.ts, which chooses between
// apps/ and single-rollout/. New rules go into apps/. single-rollout/ is frozen, and so are the rules/ that both share.

export { disrupts, overAppBudget } from './apps/budget.ts'
export { completed, endOf, isStopped, isStoppedOrStopping } from './apps/history.ts'
export { isMoveUnderWay, outcomeOfMove, planOfMove } from './apps/moves.ts'
export { placementAfter } from './apps/progress.ts'
export { jobOf, preDeployOf } from './apps/runs.ts'
export { soakBlockers } from './apps/soak.ts'
export { isPausedByStall, stalled } from './apps/stall.ts'
export { settled } from './apps/target.ts'
export { capabilitiesOfLedger } from './formats.ts'
export { isForwardableToAll } from './legacy/actions.ts'
export { agreesWith, installedIn, type VoterContext, type VoterState, vote } from './paxos/acceptor.ts'
export { type Change, changeFor, isRoutine, lingerMs, nextWrite } from './paxos/batch.ts'
export { catchUp, lossText } from './paxos/catch-up.ts'
export { type Claim, credibleClaim, isTrustedValue, MAX_VERSION_JUMP } from './paxos/claims.ts'
export { createLedgerClient, type LedgerClient } from './paxos/client.ts'
export { fastReject } from './paxos/fast-reject.ts'
export { gossipDelayMs, gossipSpacingMs, spacingOf } from './paxos/gossip-pacing.ts'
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
} from './paxos/messages.ts'
export { isNewer, type Position } from './paxos/position.ts'
export { createProposer, type ProposerEffect, type ProposerInput } from './paxos/proposer.ts'
export type { Prepared } from './paxos/proposer-phases.ts'
export { createVoter, decodeState, encodeState, type Voter, type VoterStore } from './paxos/voter.ts'
export { apply, changeOfVoters, type GroupRules, successor, withRules } from './reducer/apply.ts'
export { type Asker, admit, forbidden } from './reducer/authorize.ts'
export { afterAbort } from './reducer/decide.ts'
export { overBudget, zoneIn } from './rules/budget.ts'
export { type Presence, vacantRosterId } from './rules/departures.ts'
export { countOverflow, isDenied, isWrittenOff, withExclusionsOf } from './rules/exclusions.ts'
export { WRITTEN_OFF } from './rules/readmit.ts'
export { isRefusal, refuse } from './rules/refusal.ts'
export {
  activePhase,
  countSettled,
  hasFailed,
  isBehind,
  isForward,
  isOver,
  stageStart,
  stagesOf,
} from './rules/stages.ts'
export { awaited } from './rules/stall.ts'
export { genesis } from './single-rollout/value.ts'
export { countBits, hasBit } from './state/bits.ts'
export { leftoversOf } from './state/leftovers.ts'
export * from './state/read.ts'
export { causeOf, describePhase, describeReason } from './state/reasons.ts'
export { rosterIndex } from './state/roster.ts'
export {
  type ActionOf,
  type App,
  type AppState,
  coversApps,
  type HistoryEntry,
  isHostPermit,
  type JobRun,
  type Lease,
  type LedgerAction,
  type LedgerValue,
  type Permit,
  type PlanLookup,
  type Refusal,
  type StackDeploy,
  UNHEALTHY,
  type UnavailableMember,
} from './state/value.ts'
export { firstVoter, type Handovers, inheritedValue, MAX_HANDOVERS, mayExtend } from './voters/handovers.ts'
export { KnownEpoch } from './voters/known-epoch.ts'
export { mayCloseEpoch, nextLeaveStep, type SeenEpoch, seeEpoch } from './voters/leaving.ts'
export { draftRecovery, dropsPlacement, findRecoveryDefect, RECOVERY_CHANCES, recovered } from './voters/recovery.ts'
export * from './voters/selection.ts'

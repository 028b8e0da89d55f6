// A group's ledger: a CASPaxos register that holds the rollout state and the permits. Permits are granted in
// grant-permit.ts, as part of the reducer (apply.ts). proposer.ts and acceptor.ts are the two Paxos roles.

export { agreesWith, installedIn, type VoterContext, type VoterState, vote } from './acceptor.ts'
export { apply, genesis, successor } from './apply.ts'
export { type Asker, admit, forbidden, type Sender } from './authorize.ts'
export { countBits, hasBit } from './bits.ts'
export { budgetOutsideRollout, crowdedZones, overBudget } from './budget.ts'
export { type CatchUp, type CatchUpInput, catchUp, lossText } from './catch-up.ts'
export { type Claim, credibleClaim, isTrustedNotice, MAX_VERSION_JUMP } from './claims.ts'
export { createLedgerClient, type LedgerClient } from './client.ts'
export { type Presence, skippable, vacantSeat } from './departures.ts'
export { countOverflow, isDenied, isFenced, withExclusionsOf } from './exclusions.ts'
export { fastReject } from './fast-reject.ts'
export { endOf, generationsOf, refersTo } from './history.ts'
export { invariants } from './invariants.ts'
export { KnownEpoch } from './known-epoch.ts'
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
  isForwardableToAll,
  type Proposal,
  type ProposerOutcome,
  type VoterReply,
  type VoterRequest,
} from './messages.ts'
export { isNewer, type Position } from './position.ts'
export {
  createProposer,
  type Proposer,
  type ProposerEffect,
  type ProposerInput,
} from './proposer.ts'
export { draftRecovery, findRecoveryDefect, RECOVERY_CHANCES, recovered } from './recovery.ts'
export { isRefusal, refuse } from './refusal.ts'
export {
  activePhase,
  countSettled,
  hasFailed,
  isBehind,
  isOver,
  settled,
  soakOf,
  stageStart,
  stagesOf,
} from './stages.ts'
export { awaited, stalled } from './stall.ts'
export {
  type HistoryEntry,
  isHostPermit,
  type LedgerAction,
  type LedgerValue,
  type Permit,
  type PermitKind,
  type Refusal,
  type UnavailableMember,
} from './value.ts'
export { createVoter, decodeState, encodeState, type Voter, type VoterStore } from './voter.ts'
export {
  type Electorate,
  fillVoters,
  majorityOf,
  nextVoters,
  type VoterCandidate,
  votersAfterLeave,
} from './voter-selection.ts'

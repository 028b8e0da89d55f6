// Cluster membership and failure detection (SWIM with Lifeguard), as a state machine without clock, socket or promise.
// It takes decoded frames and verified statements, and returns effects: what to send, publish, dial and report.
// It may import only protocol/, and knows nothing of images or rollouts.
//
//   machine.ts     runs a step: components.ts connects the parts below, and inputs.ts routes inputs to them
//   state/         the replicated table of signed statements, and the wire frames
//   overlay/       hash rings: which members observe and connect to each other
//   detector/      probes raise suspicions (detector.ts), which expire into `failed` (suspect-to-failed.ts)
//   sync/          merging, refutation and anti-entropy
//   coordinates/   Vivaldi network coordinates
//   metered.ts     the slower timers of a device on a metered link
//   events/, queries/   user events and queries, as machines of their own

export { COALESCE, createCoalescer, lastOfMember } from './coalesce.ts'
export { rttBetween } from './coordinates/vivaldi.ts'
export { suspicionTimeout } from './detector/suspect-to-failed.ts'
export * from './events/index.ts'
export { createMembership } from './machine.ts'
export { createPollFilter, isMetered, isMeteredLink, type MeteredLinks } from './metered.ts'
export { lan, local, PROFILES, type Profile, wan } from './profiles.ts'
export {
  answerDelay,
  createInbox,
  createOutbox,
  defaultTimeout,
  type Inbox,
  passes,
  type QueryOrigin,
  type Totals,
} from './queries/index.ts'
export type { DeviceSnapshot } from './state/devices.ts'
export { decodeFrame, decodeGossip, encodeFrame, encodeGossip, type Frame, type GossipKind } from './state/frames.ts'
export type { MemberSnapshot, Status } from './state/members.ts'
export { createNodeIndex } from './state/node-index.ts'
export type {
  MemberEvent,
  Membership,
  MembershipEffect,
  MembershipInit,
  MembershipInput,
  SelfRecord,
  SelfReport,
  VerifiedStatement,
} from './state/types.ts'
export { changedRecord } from './sync/local-node.ts'
export { createTokenBucket, type TokenBucket } from './token-bucket.ts'

// Who is in the fleet and who is alive: one machine, without clock, socket or promise.
// It is given frames that have been decoded and statements that have been verified, and gives back what to send, publish, dial and tell.
// It may import protocol/ and nothing else of ours, and knows nothing of images and rollouts.

export { type Bucket, createBucket } from './bucket.ts'
export { COALESCE, type CoalescePeriods, type Coalescer, createCoalescer, lastOfMember } from './coalesce.ts'
export { rttBetween } from './coordinates/vivaldi.ts'
export { suspicionTimeout } from './detector/suspicion-timeout.ts'
export * from './events/index.ts'
export { createMembership } from './machine.ts'
export { lan, local, PROFILES, type Profile, wan } from './profiles.ts'
export {
  answerDelay,
  createInbox,
  createOutbox,
  defaultTimeout,
  type Filters,
  type Inbox,
  type Labels,
  type Origin,
  type Outbox,
  passes,
  type Totals,
} from './queries/index.ts'
export type { Knock } from './state/evidence.ts'
export { decodeFrame, decodeGossip, encodeFrame, encodeGossip, type Frame, type GossipKind } from './state/frames.ts'
export type { MemberView, Status } from './state/members.ts'
export { type Atlas, createAtlas } from './state/node-index.ts'
export type {
  Effect as MembershipEffect,
  Heard,
  Input as MembershipInput,
  MemberEvent,
  Membership,
  MembershipInit,
  SelfRecord,
  SelfVitals,
} from './state/types.ts'

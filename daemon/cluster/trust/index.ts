// This node's fleet credentials, and the admission of peers.
// It is the only owner of the Authority: the policy, revocations and this node's certificate change nowhere else.
// It uses no socket or file, and persists through the store that it is given.

export { assertRoomForPolicy, assertRoomForRevocation } from './capacity.ts'
export {
  applyInviteLabels,
  createTrust,
  type NodeLabels,
  type StoredMembership,
  type Trust,
  type TrustStore,
} from './trust.ts'

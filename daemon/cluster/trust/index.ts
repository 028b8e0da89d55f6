// Holds this node's fleet credentials and admits peers. Only this folder changes the `Authority` (the policy and
// revocations) and this node's certificate. It opens no sockets or files, and saves its state through an injected
// store.

export { assertRoomForPolicy, assertRoomForRevocation } from './capacity.ts'
export { applyInviteLabels, createTrust, type NodeLabels, type StoredMembership, type Trust } from './trust.ts'

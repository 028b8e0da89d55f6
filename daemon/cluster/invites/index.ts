// Tracks the fleet's invites: which exist, who used them and which were revoked. This data is synced over a dedicated
// RPC service instead of gossip, because fleetd 0.1 penalizes a peer that gossips an unknown kind of document.
// Admission is decided in trust/.
export { createInvites, type Invites } from './invites.ts'
export { createInviteRegistry } from './registry.ts'

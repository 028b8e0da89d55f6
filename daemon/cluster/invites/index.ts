// Tracks the fleet's invites: which exist, who used them and which were revoked. These statements are synced over their
// own RPC service, because fleetd 0.1 penalizes a peer that gossips an unknown kind of document. Admission is decided
// in trust/.
export { createInvites, type Invites } from './invites.ts'
export { createInviteRegistry } from './registry.ts'

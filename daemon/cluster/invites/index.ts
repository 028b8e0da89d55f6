// What the fleet knows about its invites: which exist, who used them and which were revoked.
// These statements are not fleet documents, because fleetd 0.1 penalizes a peer that gossips an unknown kind of
// document. They travel over an RPC service that it does not have. Who is admitted is decided in trust/.
export { createInvites, type Invites } from './invites.ts'
export { createInviteRegistry } from './registry.ts'

// Images that are not to be lost: of each that was pushed to a registry, and of each that an operator or a publisher asked it for, some members keep
// a copy. Each decides for itself whether it is one of them (rollout/swarm/replicas), and fetches through the swarm like anybody else.

export { createOrders, type Orders } from './orders.ts'
export { createKeeper, type Keeper, type Standing } from './replicator.ts'

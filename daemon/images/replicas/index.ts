// Keeps replicas of images that were pushed to a registry, or for which an operator or publisher ordered copies.
// Each node computes by itself whether it is a holder (rollout/swarm/replicas) and downloads through the swarm.

export { createOrders, type Orders } from './orders.ts'
export { createKeeper, type Keeper, type Standing } from './replicator.ts'

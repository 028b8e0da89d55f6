// Keeps replicas of images that were pushed to a registry, or for which an operator or publisher ordered copies.
// Each node computes by itself whether it is a holder (rollout/swarm/replicas) and downloads through the swarm.

export { createReplicaOrders, type ReplicaOrders } from './orders.ts'
export { createReplicator, type Replicator } from './replicator.ts'

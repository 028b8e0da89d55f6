// Computes which members hold the replicas of an image. Pure; daemon/images/replicas does the downloading.

export { createAssignment, inventoryOf, type ReplicaCandidate, vouchedFor, type WantedCopies } from './assignment.ts'
export { createCopyOrders } from './orders.ts'
export { pickReplicaHolders, type ZonedNode } from './rendezvous.ts'

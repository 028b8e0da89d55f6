// Decides which hosts run an app. Pure: voters commit what `assignReplicas` returns, and each host applies `isPlaced`.
export { assignReplicas, hasRoom, keptFailing, type ReplicaHost } from './assign.ts'
export type { LocalData } from './data.ts'
export { dataLossOf, dataOf, dataProblemOf, installRefusal, placedHosts, rolloutFor } from './data-hosts.ts'
export { conditionOf, DEFAULT_START_MS, isMoveFutile, obstacleToMove, startTimeOf } from './failing.ts'
export { canVacate, hostsAtLayerLimit, type PlacementView, reassignment, replicaHosts } from './hosts.ts'
export { LeaseHolder, type LeaseRequest, type LeaseWish, leaseWishOf, limitsOf, MIN_LEASE_MS } from './lease.ts'
export { type HostLabels, isArriving, isPlaced, matchesPlacement, selectorsOf } from './match.ts'
export { claimOf, lacksMemoryToDeploy, memoryLeft, needOf } from './memory.ts'
export { destinationFor, failoverOf, groupMovesData, hasOnlyCopy, movesFor, movesWithData } from './moves.ts'
export {
  addressesOverlap,
  blockingConflict,
  type ConflictLookup,
  commonPort,
  portConflictFor,
  portConflictToDeploy,
} from './ports.ts'
export {
  NO_REQUIREMENTS,
  needsAnything,
  otherApps,
  type PortClaim,
  type Requirements,
  type RequirementsLookup,
} from './requirements.ts'
export { spreadReplicas } from './spread.ts'
export { areTogether, placedOn, type VolumePartner, volumePartners } from './volumes.ts'

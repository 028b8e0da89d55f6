// Decides which hosts run an app. Pure: voters commit what `assignReplicas` returns, and each host applies `isPlaced`.
export { assignReplicas, isSettled, type ReplicaHost } from './assign.ts'
export {
  type DataReport,
  dataLeftBehind,
  dataRecordOf,
  isDataOutOfUse,
  isPinned,
  type LocalData,
  type PlacedHosts,
  reasonToAwaitData,
  shouldPin,
} from './data.ts'
export { type HostLabels, isPlaced, matchesPlacement, selectorsOf } from './match.ts'

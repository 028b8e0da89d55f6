// Decides which alerts are open, and who sends them when. Pure, like the rest of this folder's machines.
//
//   troubles/    what is wrong now, going by the member list and the ledgers
//   reporter.ts  when trouble becomes an alert, and when an alert is over
//   table.ts     the alerts that reporters have announced, which every member keeps
//   outbox.ts    the messages that a target has not received yet

export { messagesOf, receiptOf } from './messages.ts'
export {
  type DeliveryResult,
  MAX_SENDERS,
  Outbox,
  type SenderView,
  type StoredQueue,
  storedQueueSchema,
} from './outbox.ts'
export { type Announcement, MAX_LOOK_GAP_MS, MAX_REPORTERS, Reporter, type ReporterView } from './reporter.ts'
export { inTurnOrder, isDiskFull, isInMinority, takesPart } from './roles.ts'
export { AlertTable, byUrgency, type TableEntry, tableEntriesSchema } from './table.ts'
export { FailoverLog } from './troubles/failovers.ts'
export { troublesIn } from './troubles/group.ts'
export { jobProblems } from './troubles/jobs.ts'
export { type GroupFacts, listOf, type Trouble, type WatchedMember, type WatchedSettings } from './troubles/trouble.ts'

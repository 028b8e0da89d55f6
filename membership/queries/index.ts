// Queries, as two state machines without clock or socket: the inbox of received queries and the outbox of sent ones.
// They take verified statements and enforce deduplication, deadlines and rate limits.
// They send nothing and compile no patterns: daemon/cluster/queries does that.
export { passes } from './filters.ts'
export { createInbox, type Inbox, type QueryOrigin } from './inbox.ts'
export { createOutbox, type Totals } from './outbox.ts'
export { answerDelay, defaultTimeout } from './timing.ts'

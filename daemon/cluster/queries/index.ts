// Connects queries to the network: sends them, collects their answers, and answers other members' queries.
// Every statement is verified here. Deduplication, deadlines and rate limits are in membership/queries.
export type { OutgoingQuery, QueryAnswer } from './asker.ts'
export { createQueries, type Queries } from './queries.ts'

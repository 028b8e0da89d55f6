// Evidence: what is saved of a slot before it is replaced. It is stored by digest and copied to two other nodes. This
// folder makes no replacement decisions, and delays a replacement only for a bounded time.
export { LOG_TAIL_BYTES, shrinkToLimit, withContent } from './collect.ts'
export { createEvidence, type EvidenceStore } from './evidence.ts'

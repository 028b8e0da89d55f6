// Pure audit logic: stores other nodes' log heads to detect tampering, and traces a change back to its cause.

export { causesOf } from './causes.ts'
export { allHeads, type HeadList, NO_HEADS, type StoredHead, takeHead } from './heads.ts'

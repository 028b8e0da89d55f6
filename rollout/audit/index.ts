// Pure audit logic: stores other nodes' log heads to detect tampering, and traces a change back to its cause.
export { allHeads, type HeadList, type StoredHead, NO_HEADS, type HeadVerdict, takeHead } from './heads.ts'
export { type Cause, causesOf } from './why.ts'

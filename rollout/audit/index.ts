// Pure audit logic: stores other nodes' log heads to detect tampering, and traces a change back to its cause.
export { allHeads, type HeadList, type KeptHead, NO_HEADS, type Taken, takeHead } from './heads.ts'
export { type Cause, causesOf } from './why.ts'

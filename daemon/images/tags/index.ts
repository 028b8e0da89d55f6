// Registry tags: signed records of what was pushed to any member's registry. Every member stores them, so a push
// outlives the node that received it. The content is replicated by ../replicas; HTTP is handled by daemon/api/oci.
export { createPushes, type LivePush, PUSH_REPLICAS, type Pushes } from './pushes.ts'

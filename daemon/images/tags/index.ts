// Registry tags: signed records ("pushes") of what was pushed to any member's registry. Every member stores them, so a
// push outlives the node that received it. ../replicas replicates the content, and daemon/api/oci handles HTTP.
export { createPushes, type LivePush, PUSH_REPLICAS, type Pushes } from './pushes.ts'

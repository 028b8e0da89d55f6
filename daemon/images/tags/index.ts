// What was pushed to the registries of the fleet: every member knows it, whether or not it has a registry of its own, so that a
// push outlives the node that took it. Some members keep the content: that is daemon/images/replicas. It knows no HTTP: that is daemon/api/oci.
export { COPIES, createPushes, type LivePush, type Pushes } from './pushes.ts'

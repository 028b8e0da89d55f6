// An OCI distribution-spec registry (--oci), for podman, containerd and skopeo. A push becomes a fleet image, and a
// pull fetches missing chunks from peers and returns the exact bytes that were pushed. Loaded only with --oci.
export { createRegistry, type Registry } from './registry.ts'

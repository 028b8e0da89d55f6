// fleetd-resolver, which makes names under `fleet.` resolve on a host and in its containers. It is a program of its
// own (main.ts), so that other names do not depend on the daemon. The daemon imports only what it exports here.
export { checkNames, resolverFlags } from './status.ts'

// Constructs the parts of the daemon and hands each its collaborators. No rule lives here. ../fleetd.ts starts and
// stops what these files build.

export { createCluster } from './cluster.ts'
export { createDaemonContext, type DaemonContext } from './context.ts'
export { wireHandlers } from './handlers.ts'
export { createHost } from './host.ts'
export { createImageServices } from './images.ts'
export { createRolloutServices } from './rollouts.ts'
export { type Servers, startServers } from './servers.ts'

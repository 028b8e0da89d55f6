// Constructs the parts of the daemon and injects their dependencies. This folder contains no business logic.
// ../fleetd.ts starts and stops the parts.

export { wireAlerts } from './alerts.ts'
export { createCluster } from './cluster.ts'
export { createDaemonContext } from './context.ts'
export { wireHandlers } from './handlers.ts'
export { createHost } from './host.ts'
export { createImageServices } from './images.ts'
export { createRolloutServices } from './rollouts.ts'
export { type Servers, startServers } from './servers.ts'

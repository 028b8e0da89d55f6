// Connects to other hosts through the system's ssh, so that the user's configuration, agent and known hosts apply. This
// module is loaded on demand, and contains no fleet logic.
export { addressOf, nameOf, parseSshTarget, type SshTarget } from './address.ts'
export { READY, type SshOptions, startScript } from './process.ts'
export { AS_ROOT } from './relay.ts'
export { createTunnel, type Tunnel } from './tunnel.ts'

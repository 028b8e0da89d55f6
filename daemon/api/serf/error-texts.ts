// The exact error texts of Serf's agent (agent/ipc.go). Some clients compare them, so they must not change.
export const TEXTS = {
  handshakeRequired: 'Handshake required',
  duplicateHandshake: 'Handshake already performed',
  unsupportedVersion: 'Unsupported IPC version',
  unsupportedCommand: 'Unsupported command',
  authRequired: 'Authentication required',
  invalidToken: 'Invalid authentication token',
  monitorExists: 'Monitor already exists',
  invalidFilter: 'Invalid event filter',
  streamExists: 'Stream with given sequence exists',
  invalidQuery: 'No pending queries matching ID',
  internalPrefix: "Queries cannot contain the '_serf_' prefix",
} as const

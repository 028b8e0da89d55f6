// The output of this host's programs, for any member that asks, and the merged output of other hosts for the API.

export type { LogHost } from './host-reader.ts'
export { createLogs, type Logs } from './logs.ts'

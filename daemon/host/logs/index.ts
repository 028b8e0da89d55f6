// The output of this host's programs, for any member that asks, and the merged output of other hosts for the API.
export { createLogs, type Logs } from './logs.ts'

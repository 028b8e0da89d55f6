// Serves this host's program logs to other members, and merges the logs of many hosts for the API.

export type { LogHost } from './host-reader.ts'
export { createLogs, type Logs } from './logs.ts'
export { MAX_PAGE_BYTES, readPage } from './page.ts'

// Commands for the status, health, drift and maintenance of members. This index exports those that sign, and is loaded
// on demand. The read-only modules load at every start, so they must not import schemas or codecs.
export { consent, drain, readmit, replace, undrain, writeOff } from './maintenance.ts'
export { hotfix, taint } from './orders.ts'

// Commands for the status, health, drift and maintenance of members. This index is loaded on demand, and exports the
// commands that sign orders. The read-only commands are loaded whenever fleetctl starts, so to keep startup fast they
// must not import schemas or codecs.
export { consent, drain, readmit, replace, undrain, writeOff } from './maintenance.ts'
export { hotfix, taint } from './orders.ts'

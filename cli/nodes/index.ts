// The fleet's members: their status, health, drift and maintenance. This index has the commands that sign, and is
// loaded on demand. The others load with every command, so they may use no schema or codec.
export { consent, drain, readmit, replace, undrain, writeOff } from './maintenance.ts'
export { hotfix, taint } from './orders.ts'

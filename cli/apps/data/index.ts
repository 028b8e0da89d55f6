// The `fleetctl data` commands. Each is a signed order that the app's host carries out.
export { deleteSnapshots } from './delete.ts'
export { list, verify } from './list.ts'
export { approve, exportData, importData, restore, snapshot } from './operate.ts'

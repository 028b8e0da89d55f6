export { createAssignment, type KeeperCandidate, type WantedCopies } from './assignment.ts'
export { inventoryOf, vouchedFor } from './inventory.ts'
export { keepersOf, type Place } from './keepers.ts'
export { type CopyOrders, createCopyOrders } from './orders.ts'

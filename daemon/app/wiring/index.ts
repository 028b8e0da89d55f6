// The parts of a daemon, put together: each file makes one group of them out of what was made before it. What is decided
// and what is done is elsewhere; here is only who is given whom. daemon/app/fleetd.ts makes a daemon of them.

export { createGround } from './context.ts'
export { createHoldings } from './images.ts'
export { createStanding } from './join.ts'
export { createLayers, type Layers, type StopRequest } from './layers.ts'
export { createGroupLedgers } from './ledgers.ts'
export { assertOpenable, type Doors, openDoors } from './servers.ts'

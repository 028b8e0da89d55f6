import type { ComponentLogger, Logger } from '@libp2p/interface'

const drop = () => {}
const silent: Logger = Object.assign(drop, { error: drop, trace: drop, enabled: false, newScope: () => silent })

/**
 * Disables libp2p's logging, which formats a line for every frame even when it is off. Failures still reach us as
 * rejected promises and closed connections.
 */
export const silentLogger: ComponentLogger = { forComponent: () => silent }

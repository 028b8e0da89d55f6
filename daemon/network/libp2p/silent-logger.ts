import type { ComponentLogger, Logger } from '@libp2p/interface'

const drop = () => {}
const silent: Logger = Object.assign(drop, { error: drop, trace: drop, enabled: false, newScope: () => silent })

/**
 * A no-op logger for libp2p, whose default logger formats a line for every frame even when logging is off. Failures
 * still surface as rejected promises and closed connections.
 */
export const silentLogger: ComponentLogger = { forComponent: () => silent }

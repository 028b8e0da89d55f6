import * as z from 'zod'
import { type LayerData, port } from '../statements/member.ts'

/** The variable that holds the free port that a host chooses for each instance of an app. */
export const PORT_VARIABLE = 'FLEET_PORT'
export const OWN_PORT = '${FLEET_PORT}'

/** A service's port in a release. */
export const releasePort = z.union([port, z.literal(OWN_PORT)], {
  error: ({ input }) => (input === undefined ? 'it is required' : `expected a port from 1 to 65535, or ${OWN_PORT}`),
})

/** Whether a container's port mapping publishes only the instance's own port on the host. */
export const publishesOwnPort = (mapping: string): boolean =>
  /^(([\d.]+|\[[\da-f:]+\]|\$\{FLEET_ADDRESS\}):)?\$\{FLEET_PORT\}:\d+(\/\w+)?$/i.test(mapping)

export const rolloutOrder = z.enum(['stop-first', 'start-first'])
/** `auto` is the default of an app with domains that could start first. Only its hosts know whether it has data. */
export const releaseOrder = z.enum([...rolloutOrder.options, 'auto'])

/** Whether a release starts beside the old one on a host, given the data that the app has there. */
export const startsFirst = (order: z.infer<typeof releaseOrder> | undefined, data: LayerData | undefined): boolean =>
  order === 'start-first' || (order === 'auto' && (data === undefined || data.hidden === true))

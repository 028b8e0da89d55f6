import * as z from 'zod'
import { serviceName } from '../statements/member.ts'

export const ADDRESS_VARIABLE = 'FLEET_PRIVATE_ADDRESS'

export const networkFields = {
  network: z.enum(['host', 'private']).optional(),
  /** The deploy file's `stack`. Without one, an app is a stack of its own. */
  stack: serviceName.optional(),
}

/**
 * Returns the name by which its stack knows an app: `db` for `shop-db` in stack `shop`. It follows from the app's name,
 * so that a key for one app cannot take another's. Undefined if the app cannot be in that stack.
 */
export function nameInStack(app: string, stack: string | undefined): string | undefined {
  const name = stack === undefined ? app : app.startsWith(`${stack}-`) ? app.slice(stack.length + 1) : ''
  return serviceName.safeParse(name).data
}

export const badNameInStack = (app: string, stack: string | undefined): string =>
  `on the private network, ${app} needs a name of lower-case letters, digits and dashes${stack === undefined ? '' : ` that begins with "${stack}-"`}, because it becomes a DNS name`

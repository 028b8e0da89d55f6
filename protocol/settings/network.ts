import * as z from 'zod'
import { serviceName } from '../statements/member.ts'

export const ADDRESS_VARIABLE = 'FLEET_PRIVATE_ADDRESS'

export const MAX_ALIASES = 16

const alias = z
  .string()
  .max(128)
  .regex(/^\w[\w-]{0,62}(\.[\w-]{1,63})*$/, 'expected a name of letters, digits, "_", "." and "-"')
  .refine(name => !/\.fleet$|^localhost$/i.test(name), 'localhost and the names below .fleet are reserved')

export const networkFields = {
  network: z.enum(['host', 'private']).optional(),
  /** The deploy file's `stack`. Without one, an app is a stack of its own. */
  stack: serviceName.optional(),
  /** More names for the app within its stack. */
  aliases: z.array(alias).max(MAX_ALIASES).optional(),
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

import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { FleetError } from '../../../protocol/errors.ts'
import { keyContentOf, mayBeKey, notAFile } from '../../../protocol/identity/key-material.ts'

/** The placeholder for the key's file name when FLEETCTL_KEY contains the key itself. */
export const KEY_IN_VARIABLE = '$FLEETCTL_KEY'

/**
 * Returns the key's location in a form that is safe to print. Throws `bad-input` if --key was given the key itself
 * instead of a path.
 */
export function keyFileOf(flag: string | undefined, env: NodeJS.ProcessEnv): string {
  const variable = env.FLEETCTL_KEY ?? ''
  if (flag !== undefined) {
    if (!isUnprintable(flag)) return flag
    throw new FleetError('bad-input', `${notAFile('--key', 'key')}, or put the key in FLEETCTL_KEY`)
  }
  // Treat an empty variable as unset, because CI systems substitute an empty string for a missing secret.
  if (variable === '') return join(env.HOME || homedir(), '.config/fleetctl/operator.key')
  return isUnprintable(variable) ? KEY_IN_VARIABLE : variable
}

const isUnprintable = (value: string): boolean => mayBeKey(value) && !existsSync(value)

/** Redacts from `message` any private key that was passed on the command line, even if the shell split the key. */
export function withoutKeys(message: string, argv: readonly string[]): string {
  const line = argv.join(' ')
  if (![line, ...argv].some(text => keyContentOf(text) !== undefined)) return message
  return message.replace(/[\w+/=-]{16,}/g, word => (line.includes(word.slice(1)) ? '[hidden]' : word))
}

// Detects a key or token that was given in place of a file name, so that error messages do not leak it.

const PRIVATE_KEY = /"?(fleetKey|seed)"?\s*:|PRIVATE\s+KEY-----|-----BEGIN/
const BASE64 = /^[A-Za-z0-9+/=\s]{100,}$/
/** Matches a file path: text that starts with a directory or ends in an extension. Generated tokens never match. */
const PATH = /^(\.{1,2}|~)\/|^\/[A-Za-z][a-z0-9._-]*\/|\.[a-z]{2,5}$/
/** The length in characters of the shortest encoding of an Ed25519 seed. */
const SEED_LENGTH = 43

/**
 * Returns the contents of a key file if `value` holds them, either directly or in base64. Base64 is accepted because
 * some CI systems allow only one-line secrets.
 */
export function keyContentOf(value: string): string | undefined {
  const decoded = BASE64.test(value) ? Buffer.from(value, 'base64').toString() : value
  return [value, decoded].find(text => PRIVATE_KEY.test(text))
}

/** Whether a value given as a key file's path could instead be the key itself, or part of it. */
export const mayBeKey = (value: string): boolean =>
  keyContentOf(value) !== undefined || (value.length >= SEED_LENGTH && !PATH.test(value))

/** Whether a value given as a token file's path could instead be the token itself. */
export const mayBeToken = (value: string): boolean => keyContentOf(value) !== undefined || !PATH.test(value)

/** Builds the error for a setting that is not a readable file. It omits the value, which may be a secret. */
export const notAFile = (setting: string, what: 'key' | 'token'): string =>
  `${setting} is not the path of a readable file (the value is not shown, as it may be the ${what} itself); save the ${what} in a file with mode 0600 and give its path`

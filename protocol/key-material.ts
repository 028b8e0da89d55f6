// Recognises keys and tokens that were given where a file name belongs, so that no message repeats them.

const PRIVATE_KEY = /"?(fleetKey|seed)"?\s*:|PRIVATE\s+KEY-----|-----BEGIN/
const BASE64 = /^[A-Za-z0-9+/=\s]{100,}$/
/** Starts with a directory or ends in an extension, as no generated token does. */
const PATH = /^(\.{1,2}|~)\/|^\/[A-Za-z][a-z0-9._-]*\/|\.[a-z]{2,5}$/
/** Characters of the shortest encoding of an Ed25519 seed. */
const SEED_LENGTH = 43

/** The text of a key file if `value` is one, as it is or in base64. Some CI systems take only one-line secrets. */
export function keyContentOf(value: string): string | undefined {
  const decoded = BASE64.test(value) ? Buffer.from(value, 'base64').toString() : value
  return [value, decoded].find(text => PRIVATE_KEY.test(text))
}

/** Whether what should name a key file could be a key, or a part of one. */
export const mayBeKey = (value: string): boolean =>
  keyContentOf(value) !== undefined || (value.length >= SEED_LENGTH && !PATH.test(value))

/** Whether what should name a token file could be a token. */
export const mayBeToken = (value: string): boolean => keyContentOf(value) !== undefined || !PATH.test(value)

/** An error message for a value that names no file and must not be shown. */
export const notAFile = (setting: string, what: 'key' | 'token'): string =>
  `${setting} names no file that can be read (the value is not shown, as it may be the ${what} itself); save the ${what} in a file with mode 0600 and give its path`

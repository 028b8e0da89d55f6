import { stat } from 'node:fs/promises'
import { FleetError } from '../../protocol/errors.ts'
import { mayBeToken, notAFile } from '../../protocol/identity/key-material.ts'
import { bearerIn, MAX_TOKEN_FILE_BYTES } from '../../protocol/identity/token-file.ts'
import { decodeText } from '../../protocol/input/text.ts'
import { readUpTo } from '../input/read-input.ts'

const API = 'the API'

/** Reads the API token. Throws `bad-input` if the file has no valid token, and `refused` if other users can read it. */
export async function readToken(path: string): Promise<string> {
  const failed = (cause: Error): never => {
    if (mayBeToken(path))
      throw new FleetError('bad-input', notAFile('--api-token-file (or FLEETCTL_API_TOKEN_FILE)', 'token'))
    throw new FleetError('bad-input', `cannot read the token for ${API} in ${path}: ${cause.message}`, { cause })
  }
  const [{ mode }, bytes] = await Promise.all([stat(path), readUpTo(path, MAX_TOKEN_FILE_BYTES)]).catch(failed)
  return bearerIn({ path, mode, text: bytes === undefined ? '' : decodeText(bytes) }, API)
}

/**
 * Normalizes a SHA-256 fingerprint (`AB:CD...` or `sha256:abcd...`) to upper-case hex. Returns undefined for any other
 * text.
 */
export function plainFingerprint(text: string): string | undefined {
  const digits = text
    .replace(/^sha-?256[:=]/i, '')
    .replaceAll(':', '')
    .toUpperCase()
  return /^[0-9A-F]{64}$/.test(digits) ? digits : undefined
}

import { open } from 'node:fs/promises'
import { decodeText, FleetError, MAX_TOKEN_FILE_BYTES, type TokenFile } from '../../protocol/index.ts'

/** Reads a token file for `tokenIn` or `bearerIn` to validate. Throws `bad-input` if it cannot be read. */
export async function readTokenFile(path: string, use: string): Promise<TokenFile> {
  const failed = (cause: Error): never => {
    throw new FleetError('bad-input', `cannot read the token for ${use} in ${path}: ${cause.message}`, { cause })
  }
  const handle = await open(path).catch(failed)
  try {
    const { mode, size } = await handle.stat()
    return { path, mode, text: size > MAX_TOKEN_FILE_BYTES ? '' : await handle.readFile().then(decodeText, failed) }
  } finally {
    await handle.close()
  }
}

import { mkdir, readFile, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import {
  decodeText,
  FleetError,
  formatKeyFile,
  generateKeyPair,
  type KeyPair,
  parseKeyFile,
  toFleetError,
} from '../../protocol/index.ts'
import { writeDurably } from '../base/state/index.ts'

/**
 * Reads the operator key for `--init`, or generates and saves one if the file is missing. The daemon uses the key only
 * once and does not retain it.
 */
export async function loadOrCreateOperatorKey(file: string): Promise<KeyPair> {
  const existing = await readOperatorKey(file)
  if (existing !== undefined) return existing
  const key = generateKeyPair()
  await mkdir(dirname(file), { recursive: true, mode: 0o700 })
  await writeDurably(file, formatKeyFile(key))
  return key
}

/** Reads the operator key, or returns undefined if the file does not exist. Throws if other users can access it. */
export async function readOperatorKey(file: string): Promise<KeyPair | undefined> {
  const info = await stat(file).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined
    throw toFleetError(error)
  })
  if (info === undefined) return undefined
  if ((info.mode & 0o077) !== 0)
    throw new FleetError(
      'refused',
      `the operator key ${file} can be read by others (mode ${(info.mode & 0o777).toString(8)}); run: chmod 600 ${file}`,
    )
  try {
    return parseKeyFile(decodeText(await readFile(file)), process.env.FLEETCTL_PASSPHRASE)
  } catch (cause) {
    const { code, message } = toFleetError(cause)
    throw new FleetError(code, `operator key ${file}: ${message}`, { cause })
  }
}

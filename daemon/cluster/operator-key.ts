import { mkdir, readFile, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import {
  FleetError,
  formatKeyFile,
  generateKeyPair,
  type KeyPair,
  parseKeyFile,
  toFleetError,
} from '../../protocol/index.ts'
import { writeDurably } from '../base/state/index.ts'

/** Reads the operator key for `--init`, or creates its file. The daemon uses the key once and does not keep it. */
export async function loadOrCreateOperatorKey(file: string): Promise<KeyPair> {
  const info = await stat(file).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined
    throw toFleetError(error)
  })
  if (info === undefined) {
    const key = generateKeyPair()
    await mkdir(dirname(file), { recursive: true, mode: 0o700 })
    await writeDurably(file, formatKeyFile(key))
    return key
  }
  if ((info.mode & 0o077) !== 0)
    throw new FleetError(
      'refused',
      `the operator key ${file} can be read by others (mode ${(info.mode & 0o777).toString(8)}); run: chmod 600 ${file}`,
    )
  return parseKeyFile(await readFile(file, 'utf8'), process.env.FLEETCTL_PASSPHRASE)
}

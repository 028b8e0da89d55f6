// Detects deleted or truncated files, which would otherwise look as if the data had never been written. The daemon
// records its files' sizes when it stops cleanly, and compares them at the next start.
import { readdir, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import * as z from 'zod'
import { decode, encode } from '../../../protocol/index.ts'
import { verified, withChecksum } from './checksum.ts'
import { readIfThere, TEMPORARY_SUFFIX } from './durable.ts'
import { FOLDERS as STATE_FOLDERS } from './stores.ts'

const FILE = 'inventory'
const FOLDERS = [
  'state',
  ...STATE_FOLDERS.map(name => `state/${name}`),
  'db',
  'packs',
  'events',
  'audit',
  'secrets',
  'evidence',
]
/** Files left out of the inventory: LevelDB's lock and text logs hold no data. */
const NO_DATA = /^db\/(LOCK|LOG)/
const schema = z.tuple([z.number(), z.array(z.tuple([z.string(), z.number()]))])

export interface Shortfall {
  /** The epoch (start counter) of the daemon that saved the list of data files and their sizes. */
  readonly epoch: number
  readonly files: readonly { readonly path: string; readonly problem: 'missing' | 'damaged' }[]
}

/** Records the size of every data file. Never rejects: without the list, the next start just skips the comparison. */
export async function saveInventory(root: string, epoch: number): Promise<void> {
  const sizes: [string, number][] = []
  for (const folder of FOLDERS)
    for (const name of await readdir(join(root, folder)).catch(() => [])) {
      const file = `${folder}/${name}`
      const info = await stat(join(root, file)).catch(() => undefined)
      if (info?.isFile() && !NO_DATA.test(file) && !name.endsWith(TEMPORARY_SUFFIX)) sizes.push([file, info.size])
    }
  await writeFile(join(root, FILE), withChecksum(FILE, encode([epoch, sizes])), { mode: 0o600 }).catch(() => undefined)
}

/**
 * Lists the files that have vanished or shrunk since the last clean stop. Returns undefined if the previous run
 * crashed. Writes nothing.
 */
export async function compareWithInventory(root: string): Promise<Shortfall | undefined> {
  const content = await readIfThere(join(root, FILE))
  const bytes = content && verified(FILE, content)
  const stored = bytes && schema.safeParse(decode(bytes, Number.MAX_SAFE_INTEGER)).data
  if (stored === undefined) return undefined
  const files: Shortfall['files'][number][] = []
  for (const [file, size] of stored[1]) {
    const path = join(root, file)
    const info = await stat(path).catch(() => undefined)
    if (info === undefined || info.size < size) files.push({ path, problem: info ? 'damaged' : 'missing' })
  }
  return { epoch: stored[0], files }
}

export const removeInventory = (root: string): Promise<void> => rm(join(root, FILE), { force: true })

import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { toFleetError } from '../../../protocol/index.ts'
import { verified } from './checksum.ts'
import type { DamageLog } from './damage.ts'
import { readIfThere, writeDurably } from './durable.ts'
import type { Files } from './files.ts'
import { removeInventory, type Shortfall } from './inventory.ts'
import type { Spares } from './spares.ts'
import { FOLDERS } from './stores.ts'

/** Restores what has a spare copy, and sets aside the other damaged state files, before anything reads them. */
export async function heal(root: string, files: Files, spares: Spares, hasStoppedCleanly: boolean): Promise<void> {
  if (await hasOtherVersionRun(root, spares)) await spares.clear()
  await spares.restoreAll(hasStoppedCleanly)
  const folders: readonly string[] = FOLDERS
  const names = (await files.names('')).filter(name => !folders.includes(name))
  for (const folder of folders) names.push(...(await files.names(folder)).map(name => `${folder}/${name}`))
  for (const name of names)
    await files.check(name).catch(error => {
      // The file's reader decides what follows.
      if (toFleetError(error).code !== 'corrupt') throw error
    })
}

/** A fleetd that keeps no spare copies leaves them out of date, and counts its start like any other. */
async function hasOtherVersionRun(root: string, spares: Spares): Promise<boolean> {
  const path = join(root, 'state/epoch')
  const content = await readIfThere(path)
  return content !== undefined && verified('epoch', content) !== undefined && !(await spares.matches(path, content))
}

/** Reports what has vanished or shrunk since the start before `epoch` ended, unless `heal` has dealt with it. */
export async function reportShortfall(
  root: string,
  shortfall: Shortfall | undefined,
  epoch: number,
  damage: DamageLog,
): Promise<void> {
  // Another version may have run since. That cannot be told if the epoch was lost.
  const files = shortfall?.epoch === epoch - 1 || damage.hasLost('state/epoch') ? (shortfall?.files ?? []) : []
  for (const { path, problem } of files) {
    const isHealed = path.startsWith(join(root, 'state')) && (existsSync(path) || problem === 'damaged')
    if (!isHealed) await damage.note(path, problem)
  }
  // Without `voted`, a voter would take a missing ledger file for one that it never had. An empty one reads as damaged.
  for (const { path, problem } of damage.hasLost('state/voted') ? files : [])
    if (problem === 'missing' && dirname(path) === join(root, 'state/ledger')) await writeDurably(path, '')
  await removeInventory(root)
}

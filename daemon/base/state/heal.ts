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

/**
 * Restores damaged files from their spare copies, and sets aside those that have no copy. Runs before anything reads
 * the state.
 */
export async function heal(root: string, files: Files, spares: Spares, hasStoppedCleanly: boolean): Promise<void> {
  if (await hasOtherVersionRun(root, spares)) await spares.clear()
  await spares.restoreAll(hasStoppedCleanly)
  const folders: readonly string[] = FOLDERS
  const names = (await files.names('')).filter(name => !folders.includes(name))
  for (const folder of folders) names.push(...(await files.names(folder)).map(name => `${folder}/${name}`))
  for (const name of names)
    await files.check(name).catch(error => {
      // Ignore `corrupt` here: the code that later reads the file gets the same error and handles it.
      if (toFleetError(error).code !== 'corrupt') throw error
    })
}

/**
 * Whether the last run was by a fleetd version that does not update spare copies, which may therefore be stale. Such a
 * run is detectable because it increments the epoch file but not that file's copy.
 */
async function hasOtherVersionRun(root: string, spares: Spares): Promise<boolean> {
  const path = join(root, 'state/epoch')
  const content = await readIfThere(path)
  return content !== undefined && verified('epoch', content) !== undefined && !(await spares.matches(path, content))
}

/** Reports files that have vanished or shrunk since the previous clean stop, unless `heal` has handled them. */
export async function reportShortfall(
  root: string,
  shortfall: Shortfall | undefined,
  epoch: number,
  damage: DamageLog,
): Promise<void> {
  // Trust the saved list of data files only if the previous run saved it. The epoch rises with each start, so a gap
  // means that another fleetd version ran in between. If the epoch file was lost, assume that there is no gap.
  const files = shortfall?.epoch === epoch - 1 || damage.hasLost('state/epoch') ? (shortfall?.files ?? []) : []
  for (const { path, problem } of files) {
    const isHealed = path.startsWith(join(root, 'state')) && (existsSync(path) || problem === 'damaged')
    if (!isHealed) await damage.note(path, problem)
  }
  // `state/voted` lists the groups in which this node has voted. If it was lost too, a missing ledger file would
  // suggest that the node had never voted. Recreate that ledger file empty, so that it is treated as damaged.
  for (const { path, problem } of damage.hasLost('state/voted') ? files : [])
    if (problem === 'missing' && dirname(path) === join(root, 'state/ledger')) await writeDurably(path, '')
  await removeInventory(root)
}

import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { Digest } from '../../../protocol/index.ts'
import { LAYERS } from '../../base/state/index.ts'
import { PINNED_SETTINGS, readPins } from '../drivers/index.ts'

/** The versions of secrets that the releases in this host's slots use. */
export async function versionsInSlots(dataDir: string): Promise<Set<Digest>> {
  const root = join(dataDir, LAYERS)
  const versions = new Set<Digest>()
  for (const layer of await readdir(root).catch(() => []))
    for (const { workload } of (await readPins(join(root, layer, PINNED_SETTINGS))).values())
      for (const version of Object.values(workload.secrets)) versions.add(version)
  return versions
}

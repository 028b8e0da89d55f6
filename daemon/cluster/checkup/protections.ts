import { readFile } from 'node:fs/promises'
import type { CheckupResult } from '../../../protocol/index.ts'
import { canCloseDescriptors } from '../../base/spawn.ts'

const NOBODY = { uid: 65_534, gid: 65_534 }

/** What a root daemon needs from its host to keep apps away from its files. Undefined for any other daemon. */
export async function hostProtections(): Promise<CheckupResult['protections']> {
  if (process.geteuid!() !== 0) return undefined
  // A container may hide the setting, which distributions turn on.
  const hardLinks = await readFile('/proc/sys/fs/protected_hardlinks', 'latin1').catch(() => '1')
  return { descriptors: await canCloseDescriptors(NOBODY), hardLinks: hardLinks.trim() !== '0' }
}

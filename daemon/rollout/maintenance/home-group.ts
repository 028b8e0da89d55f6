import * as z from 'zod'
import { decode, encode, LIMITS } from '../../../protocol/index.ts'
import type { DataDir } from '../../base/state/index.ts'
import type { Layer } from '../layer/layer.ts'
import type { FormerGroups } from './former-groups.ts'

const FILE = 'group'

/** Returns the group whose apps this host has installed. It changes only once they have all been stopped. */
export async function storedGroup(store: Pick<DataDir, 'readFile'>): Promise<string | undefined> {
  const bytes = await store.readFile(FILE)
  return bytes === undefined ? undefined : z.string().parse(decode(bytes, LIMITS.record))
}

/** Stores this host's group. If the group has changed, stops the old group's apps. */
export async function enterGroup(
  store: Pick<DataDir, 'readFile' | 'writeDurably'>,
  group: string,
  formerGroups: Pick<FormerGroups, 'moved'>,
  layers: readonly Pick<Layer, 'evict'>[],
): Promise<void> {
  const before = await storedGroup(store)
  if (before === group) return
  // Stop the old group's apps before saving the new group's name. If the daemon is killed in between, it then detects
  // the change of group again on restart.
  if (before !== undefined) {
    await Promise.all(layers.map(layer => layer.evict(`the host has moved from group ${before} to ${group}`)))
    await formerGroups.moved(before, group)
  }
  await store.writeDurably(FILE, encode(group))
}

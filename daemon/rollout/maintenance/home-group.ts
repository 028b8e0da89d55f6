import * as z from 'zod'
import { decode, encode, FleetError, LIMITS } from '../../../protocol/index.ts'
import type { DataDir } from '../../base/state/index.ts'
import type { Layer } from '../layer/layer.ts'

const FILE = 'group'

/**
 * Stores this host's group. If the group has changed, stops the old group's apps. Throws `conflict` if the group
 * changed while the host is out of service (`busyWith` gives the reason), because the host must first release its
 * permit in the old group's ledger.
 */
export async function enterGroup(
  store: Pick<DataDir, 'readFile' | 'writeDurably'>,
  group: string,
  busyWith: string | undefined,
  layers: readonly Pick<Layer, 'evict'>[],
): Promise<void> {
  const bytes = await store.readFile(FILE)
  const before = bytes === undefined ? undefined : z.string().parse(decode(bytes, LIMITS.record))
  if (before === group) return
  if (before !== undefined && busyWith !== undefined)
    throw new FleetError(
      'conflict',
      `cannot move to group ${group} while this host holds a permit of group ${before} (${busyWith}); start fleetd in group ${before}, put the host back into service, and then change its group`,
    )
  // Stop the old group's apps before saving the new group's name. If the daemon is killed in between, it then detects
  // the change of group again on restart.
  if (before !== undefined)
    await Promise.all(layers.map(layer => layer.evict(`the host has moved from group ${before} to ${group}`)))
  await store.writeDurably(FILE, encode(group))
}

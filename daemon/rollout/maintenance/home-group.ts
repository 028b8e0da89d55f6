import * as z from 'zod'
import { decode, encode, FleetError, LIMITS } from '../../../protocol/index.ts'
import type { DataDir } from '../../base/state/index.ts'

const FILE = 'group'

/**
 * Stores this host's group. Throws `conflict` if the group has changed while the host is out of service for `busyWith`,
 * because a permit must be released in the ledger that granted it.
 */
export async function enterGroup(
  store: Pick<DataDir, 'readFile' | 'writeDurably'>,
  group: string,
  busyWith: string | undefined,
): Promise<void> {
  const bytes = await store.readFile(FILE)
  const before = bytes === undefined ? undefined : z.string().parse(decode(bytes, LIMITS.record))
  if (before === group) return
  if (before !== undefined && busyWith !== undefined)
    throw new FleetError(
      'conflict',
      `cannot move to group ${group}: ${busyWith}, under a permit of group ${before}; start fleetd in group ${before}, put the host back into service, and then change its group`,
    )
  await store.writeDurably(FILE, encode(group))
}

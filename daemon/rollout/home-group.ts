import * as z from 'zod'
import { decode, encode, FleetError, LIMITS } from '../../protocol/index.ts'
import type { DataDir } from '../base/state/index.ts'

const FILE = 'group'

/**
 * Writes down the group that this host is in. A permit goes back to the ledger that gave it: throws `conflict` when the group is another than before and
 * `bound` says what the host is still out of service for.
 */
export async function enterGroup(
  store: Pick<DataDir, 'readFile' | 'writeDurably'>,
  group: string,
  bound: string | undefined,
): Promise<void> {
  const bytes = await store.readFile(FILE)
  const before = bytes === undefined ? undefined : z.string().parse(decode(bytes, LIMITS.record))
  if (before === group) return
  if (before !== undefined && bound !== undefined)
    throw new FleetError(
      'conflict',
      `${bound}, under a permit of group ${before} that could not be given back from group ${group}: start fleetd in group ${before}, put the host back into service, and change its group then`,
    )
  await store.writeDurably(FILE, encode(group))
}

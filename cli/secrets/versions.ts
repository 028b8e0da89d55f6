import { type Digest, FleetError } from '../../protocol/index.ts'
import type { Context } from '../context.ts'

/** The newest version of each of a group's secrets. Names that are not set are left out. */
export async function secretVersions(
  _context: Context,
  _group: string,
  names: readonly string[],
): Promise<Record<string, Digest>> {
  if (names.length > 0) throw new FleetError('refused', 'this fleetctl has no secrets')
  return {}
}

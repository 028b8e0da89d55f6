import { type Digest, FleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'

/** The newest version of each of a group's secrets. Names that are not set are left out. */
export async function secretVersions(
  { client }: Context,
  group: string,
  names: readonly string[],
): Promise<Record<string, Digest>> {
  if (names.length === 0) return {}
  const { secrets } = await client.call('GET /v1/secrets/:group', { params: { group } })
  const wanted = secrets.filter(({ name }) => names.includes(name))
  const untrusted = wanted.find(({ trusted }) => !trusted)
  if (untrusted !== undefined)
    throw new FleetError(
      'refused',
      `secret ${untrusted.name} was set by a key that is no longer an operator; set it again with "fleetctl secret set ${untrusted.name} --group ${group}"`,
    )
  return Object.fromEntries(wanted.map(({ name, version }) => [name, version]))
}

import { type Digest, FleetError, type SecretView } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { type TableColumn, tableFor } from '../../output/table.ts'
import { plain, short, stamp } from '../../output/text.ts'
import { findGroup, type GroupOption } from './target.ts'

const COLUMNS: readonly TableColumn<SecretView>[] = [
  { head: 'NAME', cell: ({ name }) => name },
  { head: 'VERSION', cell: ({ version }) => short(version) },
  { head: 'SET', cell: ({ setAt }) => stamp(setAt) },
  { head: 'BY', cell: ({ setBy, trusted }) => `${setBy.map(short).join(', ')}${trusted ? '' : ' (former operator)'}` },
  { head: 'EXTRA HOSTS', cell: ({ hosts }) => hosts.map(({ name }) => name).join(', ') },
]

export async function list(context: Context, options: GroupOption): Promise<void> {
  const { group } = await findGroup(context, options)
  const { secrets, unreachable } = await context.client.call('GET /v1/secrets/:group', { params: { group } })
  if (context.json) return void context.emit({ group, secrets, unreachable })
  if (secrets.length === 0) context.say(`group ${group} has no secrets; add one with: fleetctl secret set NAME`)
  else context.print(tableFor(context, COLUMNS, secrets))
  if (unreachable.length > 0)
    context.terminal.stderr.write(`The list may be out of date: ${plain(unreachable.join(', '))} did not answer.\n`)
}

/**
 * Returns the newest version of each of a group's secrets, omitting secrets that are not set, and the hosts that could
 * not be asked.
 */
export async function secretVersions(
  { client }: Context,
  group: string,
  names: readonly string[],
): Promise<{ versions: Record<string, Digest>; unreachable: readonly string[] }> {
  if (names.length === 0) return { versions: {}, unreachable: [] }
  const { secrets, unreachable } = await client.call('GET /v1/secrets/:group', { params: { group } })
  const wanted = secrets.filter(({ name }) => names.includes(name))
  const untrusted = wanted.find(({ trusted }) => !trusted)
  if (untrusted !== undefined)
    throw new FleetError(
      'refused',
      `secret ${untrusted.name} was set by a key that is no longer an operator key; set it again with "fleetctl secret set ${untrusted.name} --group ${group}"`,
    )
  return { versions: Object.fromEntries(wanted.map(({ name, version }) => [name, version])), unreachable }
}

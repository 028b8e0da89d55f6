import {
  type Digest,
  FleetError,
  type SecretView,
  secretArguments,
  secretTitle,
  splitSecretName,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { type TableColumn, tableFor } from '../../output/table.ts'
import { plain, short, stamp } from '../../output/text.ts'
import { projectHere } from './project.ts'
import { assertStackName, findGroup, type ScopeOptions, type SecretScope } from './target.ts'

const COLUMNS: readonly TableColumn<SecretView>[] = [
  { head: 'NAME', cell: ({ name }) => secretTitle(name) },
  { head: 'VERSION', cell: ({ version }) => short(version) },
  { head: 'SET', cell: ({ setAt }) => stamp(setAt) },
  {
    head: 'BY',
    cell: ({ name, setBy, trusted }) =>
      `${setBy.map(short).join(', ')}${trusted ? '' : splitSecretName(name).stack === undefined ? ' (former operator)' : ' (removed key)'}`,
  },
  { head: 'EXTRA HOSTS', cell: ({ hosts }) => hosts.map(({ name }) => name).join(', ') },
]

export async function list(context: Context, { stack, ...options }: ScopeOptions): Promise<void> {
  if (typeof stack === 'string') assertStackName(stack)
  const named = options.group ?? (await projectHere(context, false))?.group
  const { group } = await findGroup(context, named === undefined ? {} : { group: named })
  const { secrets: all, unreachable } = await context.client.call('GET /v1/secrets/:group', { params: { group } })
  const secrets = all.filter(({ name }) => stack === undefined || splitSecretName(name).stack === (stack || undefined))
  if (context.json)
    return void context.emit({
      group,
      secrets: secrets.map(each => ({ ...each, ...splitSecretName(each.name) })),
      unreachable,
    })
  const [owner, flag] = stack ? [`stack ${stack} in group ${group}`, ` --stack ${stack}`] : [`group ${group}`, '']
  if (secrets.length === 0) context.say(`${owner} has no secrets; add one with: fleetctl secret set NAME${flag}`)
  else context.print(tableFor(context, COLUMNS, secrets))
  if (unreachable.length > 0)
    context.terminal.stderr.write(`The list may be out of date: ${plain(unreachable.join(', '))} did not answer.\n`)
}

/** Lists the names of a stack's secrets. */
export async function stackSecretNames({ client }: Context, { group, stack }: SecretScope): Promise<string[]> {
  const { secrets } = await client.call('GET /v1/secrets/:group', { params: { group } })
  return secrets.map(({ name }) => splitSecretName(name)).flatMap(each => (each.stack === stack ? each.name : []))
}

/**
 * Returns the newest version of each secret by its stored name, omitting secrets that are not set, and the hosts that
 * could not be asked. Each name is looked up as the first of its `candidates` that is set.
 */
export async function secretVersions(
  { client }: Context,
  group: string,
  names: readonly string[],
  candidates: (name: string) => readonly string[] = name => [name],
): Promise<{ versions: Record<string, Digest>; unreachable: readonly string[] }> {
  if (names.length === 0) return { versions: {}, unreachable: [] }
  const { secrets, unreachable } = await client.call('GET /v1/secrets/:group', { params: { group } })
  const byName = new Map(secrets.map(secret => [secret.name, secret]))
  const wanted = names.flatMap(name =>
    candidates(name)
      .flatMap(stored => byName.get(stored) ?? [])
      .slice(0, 1),
  )
  const untrusted = wanted.find(({ trusted }) => !trusted)
  if (untrusted !== undefined)
    throw new FleetError(
      'refused',
      `secret ${secretTitle(untrusted.name)} was set by a key that is no longer an operator key${splitSecretName(untrusted.name).stack === undefined ? '' : " or the stack's deployer"}; set it again with "fleetctl secret set ${secretArguments(untrusted.name, group)}"`,
    )
  return { versions: Object.fromEntries(wanted.map(({ name, version }) => [name, version])), unreachable }
}

// `fleetctl secret import`: sets a secret for each variable of an env file.
import { FleetError, LIMITS } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { readUpTo } from '../../input/read-input.ts'
import { plural } from '../../output/text.ts'
import { printWarnings } from '../../output/warnings.ts'
import { signerOf } from '../../trust/signer.ts'
import { envFileSecrets } from '../compose/index.ts'
import { compareSecrets, type SecretState } from './compare.ts'
import { describeOutdated } from './outdated.ts'
import { describeDeliveries, hostsGrantedTo, type Recipients, sendAll } from './store.ts'
import { chooseHosts, findScope, type HostOptions, type ScopeOptions, storedNameIn } from './target.ts'
import { assertStorable, decodeText, readFile } from './value.ts'

const MAX_FILE_BYTES = 2 * 1024 * 1024

const TITLES: Readonly<Record<SecretState, string>> = {
  missing: 'added',
  different: 'changed',
  unknown: 'set again, because this key or these hosts could not compare them',
  same: 'unchanged',
}

export async function importFile(context: Context, file: string, options: ScopeOptions & HostOptions): Promise<void> {
  const entries = await readEntries(context, file)
  const { stack, ...found } = await findScope(context, options, [...entries.keys()], 'import')
  const { group } = found
  const recipients = { ...found, ...chooseHosts(context, found, options) }
  const signer = await signerOf(context)
  for (const [name, { value, place }] of entries) {
    assertStorable(value, place)
    hostsGrantedTo(context, signer, group, storedAt(place, stack, name))
  }
  const values = new Map([...entries].map(([name, { value }]) => [name, value]))
  const states = await compareSecrets(context, { group, stack }, values, signer)
  const hasOtherHosts = await hostChanges(context, recipients)
  for (const [name, state] of states)
    if (state === 'same' && hasOtherHosts(storedNameIn(stack, name))) states.set(name, 'different')
  const due = [...values].flatMap(([name, value]) =>
    states.get(name) === 'same' ? [] : [[storedNameIn(stack, name), value] as const],
  )
  const hosts = await sendAll(context, signer, recipients, new Map(due))

  const having = (wanted: SecretState): string[] =>
    [...states].flatMap(([name, state]) => (state === wanted ? name : []))
  const owner = stack === undefined ? `group ${group}` : `stack ${stack} in group ${group}`
  const lines = Object.entries(TITLES).flatMap(([state, title]) => {
    const names = having(state as SecretState)
    return names.length === 0 ? [] : `  ${title}: ${names.join(', ')}`
  })
  const changed = [...having('different'), ...having('unknown')]
  const stored = [...values.keys()].map(name => storedNameIn(stack, name))
  const { lines: remedy, ...outdated } = await describeOutdated(context, group, stored)
  context.show({ group, stack, added: having('missing'), changed, unchanged: having('same'), hosts, ...outdated }, () =>
    [
      `set ${due.length} of ${plural(values.size, 'secret')} of ${owner}`,
      ...lines,
      ...describeDeliveries(hosts, group, 'import the file again'),
      ...remedy,
    ].join('\n'),
  )
  if (due.length > 0 && remedy.length === 0) context.hint('Apps get the new values with their next "fleetctl deploy".')
}

function storedAt(place: string, stack: string | undefined, name: string): string {
  try {
    return storedNameIn(stack, name)
  } catch (error) {
    throw new FleetError('bad-input', `${place}: ${(error as Error).message}`)
  }
}

async function readEntries(context: Context, file: string): Promise<Map<string, { value: string; place: string }>> {
  const { terminal, signal } = context
  if (file === '-' && terminal.stdin.isTTY === true)
    throw new FleetError(
      'bad-input',
      'standard input is a terminal, which would show the values; name a file, or pipe one in',
    )
  const bytes = await (file === '-'
    ? readUpTo(terminal.stdin, MAX_FILE_BYTES, signal)
    : readFile(file, 'the env file', MAX_FILE_BYTES, signal))
  if (bytes === undefined) throw new FleetError('bad-input', `the env file is larger than ${MAX_FILE_BYTES >> 20} MiB`)
  const path = file === '-' ? 'standard input' : file
  const variables = envFileSecrets(path, decodeText(bytes, false), terminal.env)
  if (variables.size === 0) throw new FleetError('bad-input', `${path} has no variables; expected lines of NAME=VALUE`)
  if (variables.size > LIMITS.stackSecrets)
    throw new FleetError('bad-input', `${path} has more than ${LIMITS.stackSecrets} variables`)
  // The variable is not named, because what looks like its name may be part of a password.
  const incomplete = [...variables.values()].filter(({ unset = [] }) => unset.length > 0)
  printWarnings(
    context,
    incomplete.map(
      ({ place, name }) =>
        `${place}: ${name} refers to a variable that is not set, which counts as empty; to keep a dollar sign, put the value in single quotes`,
    ),
  )
  return new Map([...variables].map(([name, { value = '', place }]) => [name, { value, place }]))
}

/** Returns a test for whether --allow-host or --drop-host changes who holds a secret, which takes a new version. */
async function hostChanges(
  { client }: Context,
  { group, allowed = [], dropped = [] }: Recipients,
): Promise<(name: string) => boolean> {
  if (allowed.length + dropped.length === 0) return () => false
  const { secrets } = await client.call('GET /v1/secrets/:group', { params: { group } })
  return name => {
    const hosts = secrets.find(secret => secret.name === name)?.hosts.map(({ node }) => node) ?? []
    return (
      allowed.some(node => !hosts.includes(node) && !dropped.includes(node)) ||
      dropped.some(node => hosts.includes(node))
    )
  }
}

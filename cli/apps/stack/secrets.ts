// Brings a stack's secrets in line with its project before a deploy.
import { createInterface } from 'node:readline/promises'
import { FleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import type { Signer } from '../../trust/signer.ts'
import type { ComposeProject } from '../compose/index.ts'
import { listed, warn } from '../deploy/preflight.ts'
import { announce } from '../deploy/report.ts'
import { compareSecrets, storeSecrets } from '../secrets/index.ts'

interface SecretScope {
  readonly group: string
  /** Undefined in a dry run, which stores nothing. */
  readonly signer: Signer | undefined
  /** The answer to the offer, if a flag gives it. */
  readonly importSecrets: boolean | undefined
}

/**
 * Stores the project's values that the stack lacks or has otherwise. Credentials from a .env file need consent, because
 * a developer's copy must not replace those of production by accident. Returns the names that a dry run would store.
 */
export async function syncSecrets(
  context: Context,
  project: ComposeProject,
  { group, signer, importSecrets }: SecretScope,
): Promise<ReadonlySet<string>> {
  const { stack, secrets, services } = project
  const valuesOf = (names: readonly string[]): Map<string, string> =>
    new Map(names.map(name => [name, secrets.get(name)!.value]))
  if (secrets.size === 0) return new Set()
  const states = await compareSecrets(context, { group, stack }, valuesOf([...secrets.keys()]), signer)
  const inState = (...wanted: string[]): string[] =>
    [...states].flatMap(([name, state]) => (wanted.includes(state) ? name : []))
  if (inState('unknown').length > 0)
    warn(
      context,
      `cannot compare ${listed(inState('unknown'))} with the secrets of stack ${stack}, so the stored values are used`,
    )
  const settings = new Set(services.flatMap(({ file }) => file.run.unredacted ?? []))
  const changed = inState('missing', 'different')
  const offered = changed.filter(
    name => !settings.has(name) && ['dotenv', 'env_file'].includes(secrets.get(name)!.origin),
  )
  const offer = describeOffer(project, offered, states)
  const accepts = offered.length === 0 || (importSecrets ?? (signer === undefined || (await ask(context, offer))))
  const names = changed.filter(name => accepts || !offered.includes(name))
  if (signer === undefined) return new Set(names)
  if (names.length > 0) {
    await storeSecrets(context, signer, { group, stack }, valuesOf(names))
    announce(context, `stored as secrets of stack ${stack}: ${listed(names)}`)
  }
  return new Set()
}

function describeOffer(
  { stack, secrets }: ComposeProject,
  names: readonly string[],
  states: ReadonlyMap<string, string>,
): string {
  const files = new Set(names.map(name => secrets.get(name)!.place.replace(/:\d+$/, '')))
  const labels = names.map(name => `${name} (${states.get(name) === 'missing' ? 'new' : 'changed'})`)
  return `${listed([...files])} ${files.size === 1 ? 'has' : 'have'} credentials that differ from the secrets of stack ${stack}: ${listed(labels)}`
}

async function ask({ terminal: { stdin, stderr }, signal, json }: Context, offer: string): Promise<boolean> {
  if (json || stdin.isTTY !== true || stderr.isTTY !== true)
    throw new FleetError(
      'refused',
      `${offer}; add --import-secrets to store them, or --no-import-secrets to use the stored ones`,
    )
  // Without a terminal interface, the terminal itself handles Ctrl-C.
  const lines = createInterface({ input: stdin, terminal: false })
  signal.addEventListener('abort', () => lines.close(), { once: true })
  try {
    stderr.write(`${offer}\nStore them? [Y/n] `)
    for await (const line of lines) {
      if (/^\s*(y|yes|n|no)?\s*$/i.test(line)) return !/n/i.test(line)
      stderr.write('Type y or n: ')
    }
    signal.throwIfAborted()
    throw new FleetError('bad-input', 'cancelled; nothing was stored or deployed')
  } finally {
    lines.close()
  }
}

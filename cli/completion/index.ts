// Shell completion: the scripts for each shell, and the hidden `__complete` command that they call.
import { clientFor } from '../connection/contexts/failover.ts'
import { select } from '../connection/contexts/select.ts'
import type { Terminal } from '../context.ts'
import { plain } from '../output/text.ts'
import { createProgram } from '../program.ts'
import { VERSION } from '../version.ts'
import { liveNames } from './live.ts'
import { beginning, type Completion, type Live, wantedBy } from './wanted.ts'

/** The timeout for fetching completions from the daemon. It is short, because the user is waiting at the prompt. */
const TIMEOUT_MS = 1_500

/** Candidates may come from other nodes and end up on a command line, so allow no shell metacharacters. */
const SHELL_SAFE = /^[\w@%+=:,./-]+$/

const MAX_CANDIDATES = 500

/**
 * `fleetctl __complete WORD...` prints the completions of the last word, one per line (see scripts.ts). If no daemon
 * answers, the completions that need one are silently omitted, so that no error garbles the prompt.
 */
export async function complete(line: readonly string[], terminal: Terminal, interrupted: AbortSignal): Promise<number> {
  const program = createProgram(VERSION, line, async () => undefined)
  const { words, live, environments, place, files, typed, before, given } = wantedBy(program, line)
  let candidates: readonly Completion[] = words
  if (live !== undefined)
    candidates = beginning(await askDaemon(live, given, terminal, interrupted).catch(() => []), typed)
  if (environments) candidates = beginning(await environmentsIn(place ?? '.').catch(() => []), typed)
  for (const { word, help } of candidates.slice(0, MAX_CANDIDATES))
    if (SHELL_SAFE.test(word)) terminal.stdout.write(`${before}${word}\t${plain(help)}\n`)
  if (files) terminal.stdout.write(':files\n')
  return 0
}

async function environmentsIn(place: string): Promise<Completion[]> {
  const { all } = await (await import('../apps/file/file.ts')).readDestinations(place)
  return all.flatMap(({ environment, group }) =>
    environment === undefined ? [] : [{ word: environment, help: group === undefined ? '' : `group ${group}` }],
  )
}

async function askDaemon(
  live: Live,
  given: Readonly<Record<string, string>>,
  { env }: Terminal,
  interrupted: AbortSignal,
): Promise<Completion[]> {
  const client = clientFor(select(given, env), {
    env,
    timeout: TIMEOUT_MS,
    // Limit the total time, because the request timeout excludes the SSH login. BatchMode stops ssh from prompting.
    signal: AbortSignal.any([interrupted, AbortSignal.timeout(2 * TIMEOUT_MS)]),
    ssh: { env, flags: ['-o', 'BatchMode=yes'] },
  })
  return liveNames(client, live, given.group).finally(client.close)
}

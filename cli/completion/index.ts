// Shell completion: the scripts for each shell, and the hidden `__complete` command that they call.
import { createClient } from '../client.ts'
import { endpointOf, type Terminal } from '../context.ts'
import { createProgram } from '../program.ts'
import { plain } from '../text.ts'
import { VERSION } from '../version.ts'
import { liveNames } from './live.ts'
import { beginning, type Completion, wantedBy } from './wanted.ts'

/** Short, because the user is waiting at the prompt. */
const TIMEOUT_MS = 1_500

/** Candidates may come from other nodes and end up on a command line, so allow no shell metacharacters. */
const SHELL_SAFE = /^[\w@%+=:,./-]+$/

const MAX_CANDIDATES = 500

/**
 * `fleetctl __complete WORD...` prints the completions of the last word, one per line (see scripts.ts). If no daemon
 * answers, names from the daemon are silently omitted, so that no error garbles the prompt.
 */
export async function complete(line: readonly string[], terminal: Terminal, interrupted: AbortSignal): Promise<number> {
  const program = createProgram(VERSION, line, async () => undefined)
  const { words, live, files, typed, before, given } = wantedBy(program, line)
  let candidates: readonly Completion[] = words
  if (live !== undefined) {
    const client = createClient({ endpoint: endpointOf(given, terminal.env), timeout: TIMEOUT_MS, signal: interrupted })
    candidates = beginning(await liveNames(client, live, given.group).catch(() => []), typed)
  }
  for (const { word, help } of candidates.slice(0, MAX_CANDIDATES))
    if (SHELL_SAFE.test(word)) terminal.stdout.write(`${before}${word}\t${plain(help)}\n`)
  if (files) terminal.stdout.write(':files\n')
  return 0
}

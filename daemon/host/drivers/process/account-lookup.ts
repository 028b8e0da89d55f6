import { type ExecFileException, execFile } from 'node:child_process'
import { statSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { promisify } from 'node:util'
import { FleetError } from '../../../../protocol/index.ts'

/** The time limit for an account lookup, which can hang while a directory service is down. */
const LOOKUP_TIMEOUT_MS = 10_000
/** How long lookups are cached. A change to the local account files invalidates the cache at once. */
const ANSWER_TTL_MS = 60_000
const GROUP_FILE = '/etc/group'
const LOCAL_FILES = ['/etc/passwd', GROUP_FILE]
/** Each program's exit code for a user or group that does not exist. */
const NOT_FOUND = { id: 1, getent: 2 } as const

/** Returns undefined if the user or group does not exist, and throws if the lookup itself fails. */
export type AccountLookup = (program: 'id' | 'getent', ...args: string[]) => Promise<string | undefined>

/**
 * Looks up accounts with `id` and `getent`, which use NSS and so also find users outside /etc/passwd. Successful
 * results are cached, because a deploy repeats the same lookup many times and each lookup forks the daemon.
 */
export function createAccountLookup(files: readonly string[] = LOCAL_FILES, ask = askProgram): AccountLookup {
  let cache = { stamp: '', expiresAt: 0, answers: new Map<string, string>() }
  return async (program, ...args) => {
    const stamp = files.map(stampOf).join()
    if (stamp !== cache.stamp || performance.now() >= cache.expiresAt)
      cache = { stamp, expiresAt: performance.now() + ANSWER_TTL_MS, answers: new Map() }
    const { answers } = cache
    const question = [program, ...args].join('\0')
    const answer = answers.get(question) ?? (await ask(program, ...args))
    if (answer !== undefined) answers.set(question, answer)
    return answer
  }
}

async function askProgram(...[program, ...args]: Parameters<AccountLookup>): Promise<string | undefined> {
  try {
    return (await promisify(execFile)(program, args, { timeout: LOOKUP_TIMEOUT_MS })).stdout.trim()
  } catch (error) {
    const { code, killed, signal } = error as ExecFileException
    if (code === NOT_FOUND[program]) return undefined
    if (code === 'ENOENT') return program === 'getent' ? readLocalGroup(args[1]) : undefined
    const reason = killed ? 'timed out' : typeof code === 'number' ? `exit code ${code}` : (signal ?? code)
    throw new FleetError(
      'unavailable',
      `"${program} ${args.join(' ')}" failed (${reason}); check that this host can look up users and groups`,
    )
  }
}

/** Finds a group's entry by name or id on hosts without `getent`, such as BusyBox devices. */
async function readLocalGroup(key: string | undefined): Promise<string | undefined> {
  return (await readFile(GROUP_FILE, 'utf8')).split('\n').find(entry => {
    const [name, , gid] = entry.split(':')
    return name === key || gid === key
  })
}

function stampOf(path: string): string {
  try {
    const { ino, size, ctimeMs } = statSync(path)
    return `${ino} ${size} ${ctimeMs}`
  } catch {
    return ''
  }
}

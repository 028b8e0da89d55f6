import { execFile } from 'node:child_process'
import { statSync } from 'node:fs'
import { promisify } from 'node:util'

/** The time limit for an account lookup, which can hang while a directory service is down. */
const LOOKUP_TIMEOUT_MS = 10_000
/** How long lookups are cached. A change to the local account files invalidates the cache at once. */
const ANSWER_TTL_MS = 60_000
const LOCAL_FILES = ['/etc/passwd', '/etc/group']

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
  } catch {
    return undefined
  }
}

function stampOf(path: string): string {
  try {
    const { ino, size, ctimeMs } = statSync(path)
    return `${ino} ${size} ${ctimeMs}`
  } catch {
    return ''
  }
}

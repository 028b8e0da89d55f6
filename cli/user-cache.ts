import { homedir } from 'node:os'
import { isAbsolute, join } from 'node:path'

/** Returns the path of `name` in fleetctl's cache directory, or undefined if the user has none. */
export function userCachePath(env: NodeJS.ProcessEnv, name: string): string | undefined {
  try {
    const base = isAbsolute(env.XDG_CACHE_HOME ?? '') ? env.XDG_CACHE_HOME! : join(env.HOME ?? homedir(), '.cache')
    return isAbsolute(base) ? join(base, 'fleetctl', name) : undefined
  } catch {
    // `homedir` throws for a user without an entry in /etc/passwd.
    return undefined
  }
}

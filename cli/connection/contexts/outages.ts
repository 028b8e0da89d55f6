// Remembers which hosts were just unavailable, so that the next commands do not wait for them again.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { userCachePath } from '../../user-cache.ts'

const REMEMBER_MS = 10 * 60_000

const fileOf = (env: NodeJS.ProcessEnv): string | undefined => userCachePath(env, 'outages.json')

/** Maps each address that failed recently to the time of its failure. A missing or damaged file counts as empty. */
export function recentOutages(env: NodeJS.ProcessEnv): Map<string, number> {
  const isRecent = ([, at]: [string, number]): boolean => Math.abs(Date.now() - at) < REMEMBER_MS
  try {
    return new Map(Object.entries<number>(JSON.parse(readFileSync(fileOf(env)!, 'utf8'))).filter(isRecent))
  } catch {
    return new Map()
  }
}

export function recordOutage(env: NodeJS.ProcessEnv, address: string, isDown: boolean): void {
  const outages = recentOutages(env)
  if (isDown) outages.set(address, Date.now())
  else if (!outages.delete(address)) return
  try {
    const file = fileOf(env)!
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 })
    writeFileSync(file, JSON.stringify(Object.fromEntries(outages)), { mode: 0o600 })
  } catch {
    // Without a writable cache, commands only take longer.
  }
}

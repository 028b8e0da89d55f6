import { lstat, readdir, rm } from 'node:fs/promises'
import { homedir } from 'node:os'
import { isAbsolute, join } from 'node:path'

/** An entry, or what a process that was killed left of one. */
const FILE_NAME = /^[0-9a-f]{64}(\.[0-9a-f-]{36})?$/

export interface CacheLimits {
  readonly files: number
  readonly bytes: number
}

/** Undefined if the user has no cache directory, or has turned caching off. */
export function cacheDirectory(env: NodeJS.ProcessEnv, name: string): string | undefined {
  if (/^(off|no|false|0)$/i.test(env.FLEETCTL_BUILD_CACHE?.trim() ?? '')) return undefined
  try {
    const base = isAbsolute(env.XDG_CACHE_HOME ?? '') ? env.XDG_CACHE_HOME! : join(env.HOME ?? homedir(), '.cache')
    return isAbsolute(base) ? join(base, 'fleetctl', name) : undefined
  } catch {
    // A user without an entry in /etc/passwd has no home.
    return undefined
  }
}

/** Removes the entries with the oldest mtimes beyond the limits. */
export async function trim(directory: string, limits: CacheLimits): Promise<void> {
  const paths = (await readdir(directory)).filter(name => FILE_NAME.test(name)).map(name => join(directory, name))
  const found = await Promise.all(
    paths.map(path =>
      lstat(path).then(
        info => [{ path, info }],
        () => [],
      ),
    ),
  )
  let bytes = 0
  for (const [index, { path, info }] of found
    .flat()
    .sort((a, b) => b.info.mtimeMs - a.info.mtimeMs)
    .entries()) {
    bytes += info.size
    if (index >= limits.files || bytes > limits.bytes) await rm(path, { force: true })
  }
}

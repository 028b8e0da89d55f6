import { lstat, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { userCachePath } from '../../user-cache.ts'

/** Matches the file name of a cache entry, or of a temporary file left behind by a killed process. */
const FILE_NAME = /^[0-9a-f]{64}(\.[0-9a-f-]{36})?$/

export interface CacheLimits {
  readonly files: number
  readonly bytes: number
}

/** Returns the path of the named cache, or undefined if caching is off or the user has no cache directory. */
export function cacheDirectory(env: NodeJS.ProcessEnv, name: string): string | undefined {
  if (/^(off|no|false|0)$/i.test(env.FLEETCTL_BUILD_CACHE?.trim() ?? '')) return undefined
  return userCachePath(env, name)
}

/** Removes the entries with the oldest mtimes until the directory is within the limits. */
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

import { createReadStream } from 'node:fs'
import { open, readlink, realpath, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { O_PATH } from '../../../../rollout/index.ts'

/**
 * Reads a file named in an app's settings. A symlink inside the app's `directories` must point into those directories
 * or to a world-readable file, such as the system's CA bundle.
 */
export async function readAppFile(path: string, directories: readonly string[], maxMiB: number): Promise<Buffer> {
  const maxBytes = maxMiB * 1024 * 1024
  const file = await open(path, O_PATH)
  try {
    const opened = `/proc/self/fd/${file.fd}`
    if (isInAny(path, directories) && !(await mayLeadTo(await readlink(opened), directories)))
      throw new Error(
        "the path is a symbolic link that points outside the app's directories; specify the link's target instead",
      )
    const info = await file.stat()
    if (!info.isFile() || info.size > maxBytes)
      throw new Error(`the path is not a file, or is larger than ${maxMiB} MiB`)
    return await buffer(createReadStream(opened, { end: maxBytes }))
  } finally {
    await file.close()
  }
}

const isInAny = (path: string, directories: readonly string[]): boolean =>
  directories.some(directory => path.startsWith(`${directory}/`))

async function mayLeadTo(target: string, directories: readonly string[]): Promise<boolean> {
  if (isInAny(target, await Promise.all(directories.map(each => realpath(each).catch(() => each))))) return true
  for (let path = target, needed = 0o004; path !== dirname(path); path = dirname(path), needed = 0o001)
    if (((await stat(path)).mode & needed) === 0) return false
  return true
}

import { chmod, lstat, mkdir, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'

export const LAYERS = 'layers'
export const APP_DATA = 'data'
/** Open only to the group of the ingress's user. */
export const INGRESS = 'ingress'

const OTHERS = 0o077
const SEARCH = 0o011
const LIST = 0o004

/**
 * Lets programs that run as another user reach their slots and FLEET_DATA, and nothing else in the data directory.
 * Layers for which `isShared` is false stay inaccessible, because in an image from an older fleetd, even private files
 * are world-readable.
 */
export async function shareWithPrograms(dataDir: string, isShared: (layer: string) => boolean): Promise<void> {
  const { mode } = await stat(dataDir)
  for (const name of await readdir(dataDir))
    if (![LAYERS, APP_DATA, INGRESS].includes(name)) await close(join(dataDir, name))
  for (const name of [LAYERS, APP_DATA]) await share(join(dataDir, name))
  for (const layer of await readdir(join(dataDir, LAYERS))) {
    if (isShared(layer)) await share(join(dataDir, LAYERS, layer))
    // Do not restrict the layer if the operator has made the data directory world-readable and may rely on that.
    else if ((mode & LIST) === 0) await close(join(dataDir, LAYERS, layer))
  }
  await share(dataDir)
}

/** Creates a directory if needed, and gives all users search permission on it. */
export async function share(path: string): Promise<void> {
  await mkdir(path, { recursive: true, mode: 0o700 })
  const { mode } = await stat(path)
  if ((mode & SEARCH) !== SEARCH) await chmod(path, (mode & 0o7777) | SEARCH)
}

async function close(path: string): Promise<void> {
  const info = await lstat(path).catch(() => undefined)
  if (info !== undefined && !info.isSymbolicLink() && (info.mode & OTHERS) !== 0) await chmod(path, info.mode & 0o700)
}

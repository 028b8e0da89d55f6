// Docker creates a working directory that the image lacks. Podman refuses to start, unless the directory is on a mount.
import { posix } from 'node:path'
import { Readable } from 'node:stream'
import { type RunSettings, settings } from '../../../../protocol/index.ts'
import { call, removeContainer, succeeds } from './engine.ts'
import type { LoadedImage } from './images.ts'

const EMPTY_TAR = Buffer.alloc(1024)

/** Returns the flags that give podman a missing `workingDir`. `scratch` names a container that is never started. */
export async function workingDirFlags(
  { engine, name, layout }: LoadedImage,
  run: RunSettings,
  mounts: readonly { readonly target: string }[],
  scratch: string,
): Promise<string[]> {
  // A colon would make the path the source of a mount.
  if (engine.name !== 'podman' || run.workingDir === undefined || run.workingDir.includes(':')) return []
  const directory = posix.resolve(run.workingDir)
  const mounted = [...mounts, ...(run.files ?? []), ...(run.tmpfs ?? []).map(settings.splitTmpfs)]
  const targets = [...mounted.flatMap(({ target }) => target ?? []), ...layout.volumes]
  if (directory === '/' || targets.some(target => `${directory}/`.startsWith(`${posix.resolve('/', target)}/`)))
    return []
  await removeContainer(engine, scratch, 0)
  await call(engine, ['create', `--name=${scratch}`, '--pull=never', '--network=none', '--entrypoint=/none', name])
  const exists = await succeeds(
    call(engine, ['cp', '-', `${scratch}:${directory}`], { stdin: Readable.from([EMPTY_TAR]) }),
  )
  await removeContainer(engine, scratch, 0)
  return exists ? [] : [`--volume=${directory}`]
}

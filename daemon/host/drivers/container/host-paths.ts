// Creates the missing paths of the host that a container mounts with the option `create`, as Compose has Docker do. The
// engine writes them, because the daemon's sandbox makes most of the host read-only, and hides some of it.
import { existsSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { posix } from 'node:path'
import { Readable } from 'node:stream'
import tar from 'tar-stream'
import { FleetError, toFleetError } from '../../../../protocol/index.ts'
import { call, removeContainer, succeeds } from './engine.ts'
import type { LoadedImage } from './images.ts'
import type { Mount } from './mounts.ts'

const PARENT_MOUNT = '/.fleetd-host'

const nearestExisting = (path: string): string => (existsSync(path) ? path : nearestExisting(posix.dirname(path)))

function tarWith(...directories: readonly string[]): Readable {
  const pack = tar.pack()
  for (const name of directories) pack.entry({ name, type: 'directory', mode: 0o755 })
  pack.finalize()
  return Readable.from(pack as AsyncIterable<Buffer>)
}

/** `scratch` names a container that is never started. */
export async function createHostPaths(image: LoadedImage, mounts: readonly Mount[], scratch: string): Promise<void> {
  for (const { kind, source, isCreated } of mounts)
    if (kind === 'host' && isCreated === true && !existsSync(source))
      await create(image, source, scratch).catch(cause => {
        const message = `cannot create ${source} on this host: ${toFleetError(cause).message}; create it yourself`
        throw new FleetError('refused', message, { cause })
      })
}

async function create({ engine, name }: LoadedImage, path: string, scratch: string): Promise<void> {
  const parent = nearestExisting(path)
  const below = posix.relative(parent, path)
  const flags = ['--pull=never', '--network=none', '--entrypoint=/none']
  const copy = (archive: Readable, to: string): Promise<unknown> =>
    // Without this flag, podman would give the directory to the image's user.
    call(engine, ['cp', ...(engine.name === 'podman' ? ['--archive=false'] : []), '-', `${scratch}:${to}`], {
      stdin: archive,
    })
  await removeContainer(engine, scratch, 0)
  try {
    await call(engine, [
      'create',
      `--name=${scratch}`,
      ...flags,
      `--volume=${await realpath(parent)}:${PARENT_MOUNT}`,
      name,
    ])
    // A directory that only the sandbox hides must keep its owner and mode.
    if (!(await succeeds(copy(tarWith(), posix.join(PARENT_MOUNT, below))))) await copy(tarWith(below), PARENT_MOUNT)
  } finally {
    await removeContainer(engine, scratch, 0)
  }
}

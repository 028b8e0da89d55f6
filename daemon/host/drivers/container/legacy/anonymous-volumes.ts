import { existsSync } from 'node:fs'
import { readFile, realpath, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { writeDurably } from '../../../../base/state/index.ts'
import { isRoot } from '../../process/accounts.ts'
import { call, type Engine, removeContainer } from '../engine.ts'
import { containerId } from '../id-map.ts'
import { fillVolume, type VolumeContent } from '../image-volumes.ts'
import { type ContainerInfo, inspect } from '../inspect.ts'

const volumesAt = (targets: readonly string[], container: ContainerInfo | undefined) =>
  (container?.Mounts ?? []).filter(({ Type, Destination }) => Type === 'volume' && targets.includes(Destination))

/**
 * Saves the data of a container that fleetd 0.2 or 0.3 started. It has the image's VOLUMEs as anonymous volumes, which
 * the engine deletes when it exits, unless a second container has them too.
 */
export class AnonymousVolumes {
  private readonly holder: string
  /** Lists the paths of the volumes that are still to be saved. */
  private readonly record: string

  constructor(
    private readonly container: string,
    directory: string,
    private readonly data: string,
  ) {
    this.holder = `${container}-volumes`
    this.record = join(directory, 'anonymous-volumes')
  }

  get areHeld(): boolean {
    return existsSync(this.record)
  }

  /** Keeps the engine from deleting the running container's anonymous volumes at `targets`. */
  async hold(engine: Engine, targets: readonly string[]): Promise<void> {
    const found = targets.length === 0 ? undefined : await inspect(engine, this.container)
    if (found === undefined || volumesAt(targets, found).length === 0) return
    await writeDurably(this.record, JSON.stringify(targets))
    if ((await inspect(engine, this.holder)) !== undefined) return
    const flags = ['--pull=never', '--network=none', '--entrypoint=/none', `--volumes-from=${this.container}`]
    await call(engine, ['create', `--name=${this.holder}`, ...flags, found.Image])
  }

  /** Stops the container if volumes are held, and moves them to FLEET_DATA. */
  async save(engine: Engine, graceMs: number): Promise<void> {
    if (!this.areHeld) return
    await removeContainer(engine, this.container, graceMs)
    const holder = await inspect(engine, this.holder)
    const host = { engine, scratch: `${this.holder}-copy`, data: await realpath(this.data), access: { flags: [] } }
    for (const { Source, Destination } of volumesAt(JSON.parse(await readFile(this.record, 'utf8')), holder))
      await fillVolume({ ...host, image: holder!.Image }, Destination, this.contentOf(engine, Source, Destination))
    await removeContainer(engine, this.holder, 0)
    await rm(this.record)
  }

  private contentOf({ name, idMap }: Engine, source: string, target: string): VolumeContent {
    return {
      directory: '/',
      // Unlike `podman cp`, tar keeps the files' owners.
      command:
        isRoot() && existsSync(source)
          ? ['tar', '-C', source, '-cf', '-', '.']
          : [name, 'cp', `${this.holder}:${target}/.`, '-'],
      change: ({ uid, gid, ...header }) => ({
        ...header,
        uid: containerId(idMap?.uids ?? [], uid) ?? uid,
        gid: containerId(idMap?.gids ?? [], gid) ?? gid,
      }),
    }
  }
}

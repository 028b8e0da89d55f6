import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { Readable } from 'node:stream'
import type { Logger } from 'pino'
import { type Digest, FleetError, sha256 } from '../../../../protocol/index.ts'
import { exclusively } from '../../../base/serial-queue.ts'
import { untilAborted } from '../../../base/time-limit.ts'
import { call, type Engine, succeeds } from './engine.ts'
import { type LayoutImage, readLayout, savedArchive } from './layout.ts'

/** An image in an engine's store. */
export interface LoadedImage {
  readonly engine: Engine
  readonly name: string
  readonly layout: LayoutImage
}

const LOAD_TIMEOUT_MS = 3_600_000

/**
 * The latest name under which any app has had each image, by its id. Docker's containerd store does not find an image by
 * that id.
 */
const knownNames = new Map<string, string>()

/** The images that one fleetd layer has loaded into the container engine. */
export class EngineImages {
  /** `records` is a directory with one file per slot. Each file names the image that was loaded from that slot. */
  constructor(
    private readonly repository: string,
    private readonly slots: string,
    private readonly records: string,
    private readonly log: Logger,
  ) {}

  nameOf(image: string): string {
    return `localhost/${this.repository}:${image}`
  }

  /** Loads the image into the container engine, unless it is already loaded. */
  async ensure(engine: Engine, image: Digest, slot: string, signal?: AbortSignal): Promise<LayoutImage> {
    const layout = await readLayout(slot)
    // Hash the configuration, since its file's name is only what the release claims.
    const id = `sha256:${sha256(await readFile(join(slot, layout.config)))}`
    if (!(await this.has(engine, image))) {
      const loading = exclusively(id, async () => {
        if (!(await this.tagExisting(engine, image, id)))
          await this.load(engine, image, savedArchive(slot, layout, this.nameOf(image)), signal)
        knownNames.set(id, this.nameOf(image))
      })
      await (signal === undefined ? loading : untilAborted(loading, signal))
    }
    knownNames.set(id, this.nameOf(image))
    return layout
  }

  /** Names an image that the engine has from another release or app, which differs only in its files or settings. */
  private async tagExisting(engine: Engine, image: Digest, id: string): Promise<boolean> {
    for (const existing of [id, knownNames.get(id) ?? []].flat())
      if ((await succeeds(call(engine, ['tag', existing, this.nameOf(image)]))) && (await this.has(engine, image)))
        return true
    return false
  }

  private async load(engine: Engine, image: Digest, stdin: Readable, signal?: AbortSignal): Promise<void> {
    const said = await call(engine, ['load', '--quiet'], { stdin, signal, timeoutMs: LOAD_TIMEOUT_MS })
    if (await this.has(engine, image)) return
    throw new FleetError('unavailable', `${engine.name} did not load the image: ${said.toString().trim().slice(-500)}`)
  }

  /** Loads a newly unpacked slot's image into the engine. Removes the slot's old image unless another slot holds it. */
  async stage(engine: Engine, image: Digest, slot: string, signal: AbortSignal): Promise<void> {
    await mkdir(this.records, { recursive: true, mode: 0o700 })
    const before = (await this.recorded()).get(slot)
    await writeFile(this.recordOf(slot), image)
    await this.ensure(engine, image, slot, signal)
    if (before && ![...(await this.recorded()).values()].includes(before)) await this.remove(engine, before)
  }

  /**
   * Removes an image from the engine. Also removes the images of deleted slots, because the driver never calls `unload`
   * for an image that was staged but not started.
   */
  async unload(engine: Engine, image: Digest): Promise<void> {
    const recorded = [...(await this.recorded())]
    const held = recorded.filter(([slot, each]) => each !== image && existsSync(join(slot, 'index.json')))
    for (const each of new Set([image, ...recorded.map(([, each]) => each)]))
      if (!held.some(([, other]) => other === each)) await this.remove(engine, each)
  }

  /**
   * Removes fleetd's tag from an image. The engine keeps the image's layers while another tag or a container uses them.
   * Never throws.
   */
  private async remove(engine: Engine, image: string): Promise<void> {
    try {
      if (await this.has(engine, image)) await call(engine, ['rmi', this.nameOf(image)])
      for (const [id, name] of knownNames) if (name === this.nameOf(image)) knownNames.delete(id)
      for (const [slot, held] of await this.recorded()) if (held === image) await rm(this.recordOf(slot))
    } catch (error) {
      this.log.warn({ err: error, image }, 'cannot remove a container image from the engine')
    }
  }

  private has(engine: Engine, image: string): Promise<boolean> {
    return succeeds(call(engine, ['image', 'inspect', '--format={{.Id}}', this.nameOf(image)]))
  }

  private recordOf(slot: string): string {
    return join(this.records, basename(slot))
  }

  /** The image that was loaded from each slot, by the slot's path. */
  private async recorded(): Promise<Map<string, string>> {
    const held = new Map<string, string>()
    for (const name of await readdir(this.records).catch(() => [])) {
      const image = await readFile(join(this.records, name), 'utf8').catch(() => '')
      if (image !== '') held.set(join(this.slots, name), image)
    }
    return held
  }
}

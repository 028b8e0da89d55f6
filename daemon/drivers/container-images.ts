import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { Logger } from 'pino'
import { type Digest, FleetError } from '../../protocol/index.ts'
import { call, type Engine, succeeds } from './container-engine.ts'
import { type LayoutImage, readLayout, savedArchive } from './container-layout.ts'

const LOAD_TIMEOUT_MS = 3_600_000

/** One layer's images in the engine's store. */
export class EngineImages {
  /** `records`: a directory with a file per slot, which names the image that was loaded from it. */
  constructor(
    private readonly repository: string,
    private readonly records: string,
    private readonly log: Logger,
  ) {}

  nameOf(image: string): string {
    return `localhost/${this.repository}:${image}`
  }

  /** Loads the image unless the engine has it. */
  async ensure(engine: Engine, image: Digest, slot: string, signal?: AbortSignal): Promise<LayoutImage> {
    const layout = await readLayout(slot)
    if (await this.has(engine, image)) return layout
    const stdin = savedArchive(slot, layout, this.nameOf(image))
    const said = await call(engine, ['load', '--quiet'], { stdin, signal, timeoutMs: LOAD_TIMEOUT_MS })
    if (await this.has(engine, image)) return layout
    throw new FleetError('unavailable', `${engine.name} did not load the image: ${said.toString().trim().slice(-500)}`)
  }

  /** Also removes what the slot held before. An image that was staged and never started is unloaded by nobody else. */
  async stage(engine: Engine, image: Digest, slot: string, signal: AbortSignal): Promise<void> {
    await mkdir(this.records, { recursive: true, mode: 0o700 })
    const before = (await this.recorded()).get(basename(slot))
    await writeFile(join(this.records, basename(slot)), image)
    await this.ensure(engine, image, slot, signal)
    if (before && ![...(await this.recorded()).values()].includes(before)) await this.remove(engine, before)
  }

  /** Removes our name. The layers stay while another name or a container uses them. Never throws. */
  async remove(engine: Engine, image: string): Promise<void> {
    try {
      if (await this.has(engine, image)) await call(engine, ['rmi', this.nameOf(image)])
      for (const [slot, held] of await this.recorded()) if (held === image) await rm(join(this.records, slot))
    } catch (error) {
      this.log.warn({ err: error, image }, 'cannot remove a container image from the engine')
    }
  }

  private has(engine: Engine, image: string): Promise<boolean> {
    return succeeds(call(engine, ['image', 'inspect', '--format={{.Id}}', this.nameOf(image)]))
  }

  private async recorded(): Promise<Map<string, string>> {
    const held = new Map<string, string>()
    for (const slot of await readdir(this.records).catch(() => []))
      held.set(slot, await readFile(join(this.records, slot), 'utf8'))
    return held
  }
}

import type { Digest } from '../../../../protocol/index.ts'
import { createSerialQueue } from '../../../base/serial-queue.ts'
import { PLAIN_FILES, type SparedFiles } from '../../../base/state/index.ts'
import { DEFAULT_RUN, type Workload } from '../workload.ts'

/** The file's name in the directory of a layer. */
export const PINNED_SETTINGS = 'settings.json'

export interface Pin {
  readonly workload: Workload
  /** True once the image has stayed healthy with these settings for a while. */
  readonly proven: boolean
  /** The workload before a settings-only change, restored if the new settings fail. */
  readonly before?: Workload | undefined
}

/** Stores the run settings that each slot's image was started with, so that a rollback restores the settings too. */
export interface PinnedSettings {
  load(): Promise<void>
  get(image: Digest): Pin | undefined
  isEmpty(): boolean
  /** Saves an image's settings. Resolves once they are on disk. */
  set(image: Digest, pin: Pin): Promise<void>
  /** Removes the settings of all images except `images`, and returns the removed entries. */
  retain(images: readonly Digest[]): Promise<[Digest, Pin][]>
}

export function createPinnedSettings(file: string, files: SparedFiles = PLAIN_FILES): PinnedSettings {
  const inTurn = createSerialQueue()
  let pins = new Map<Digest, Pin>()
  const save = (): Promise<void> =>
    inTurn(() => files.write(file, `${JSON.stringify(Object.fromEntries(pins), null, 2)}\n`))
  return {
    async load() {
      pins = await readPins(file, files)
    },
    get: image => pins.get(image),
    isEmpty: () => pins.size === 0,
    set(image, pin) {
      pins.set(image, pin)
      return save()
    },
    async retain(images) {
      const dropped = [...pins].filter(([image]) => !images.includes(image))
      for (const [image] of dropped) pins.delete(image)
      if (dropped.length > 0) await save()
      return dropped
    },
  }
}

/** Reads the saved settings. A missing or damaged file yields none, so the configuration or manifest applies again. */
export async function readPins(file: string, files: SparedFiles = PLAIN_FILES): Promise<Map<Digest, Pin>> {
  const text = (await files.read(file).catch(() => undefined))?.toString() ?? '{}'
  try {
    const stored = Object.entries(JSON.parse(text) as Record<string, Pin>)
    return new Map(
      stored.map(([image, pin]) => [
        image as Digest,
        { ...pin, workload: { ...pin.workload, run: { ...DEFAULT_RUN, ...pin.workload.run } } },
      ]),
    )
  } catch {
    await files.discard(file).catch(() => undefined)
    return new Map()
  }
}

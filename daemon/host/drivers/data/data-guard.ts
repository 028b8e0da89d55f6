import { dirname, isAbsolute, join, relative, resolve } from 'node:path'
import type { Logger } from 'pino'
import * as z from 'zod'
import { fields, type LayerData } from '../../../../protocol/index.ts'
import { PLAIN_FILES, type SparedFiles } from '../../../base/state/index.ts'
import {
  type Contents,
  contentsOf,
  createdAt,
  directoryId,
  isBelow,
  mountOf,
  readMounts,
  resolved,
  volumeContents,
} from './disk.ts'

const FILE = 'data.json'
/** Once a layer has visible data, `poll` looks at it again this often. */
const RECHECK_MS = 30_000
/** So does a search that took this long, as one through many untouched files of the project does. */
const SLOW_SEARCH_MS = 250
/** File systems whose content does not survive a reboot. */
const VOLATILE = /^(tmpfs|ramfs|devtmpfs|devpts|proc|sysfs|cgroup2?)$/

const placeSchema = z.object({
  /** Relative to FLEET_DATA, so that the whole data directory can move. A host path is absolute. */
  path: z.string(),
  /** The mount point of the directory's disk, unless the daemon's own state is on that disk too. */
  disk: z.string().optional(),
})
type Place = z.infer<typeof placeSchema>

const recordSchema = z.looseObject({
  since: fields.time,
  hidden: z.literal(true).optional(),
  /** The directories that had files. */
  places: z.array(placeSchema.extend({ id: z.string().nullable() })),
})
type DataRecord = z.infer<typeof recordSchema>

export interface DataGuardInit {
  /** The layer's own directory. */
  readonly directory: string
  /** FLEET_DATA. */
  readonly data: string
  readonly files?: SparedFiles | undefined
  readonly log: Logger
}

/**
 * Remembers where a layer's program has stored data, and notices if that data is gone before the next start (D1). The
 * record is in the layer's directory, since a disk that is not mounted can say nothing itself.
 */
export class DataGuard {
  private readonly file: string
  private readonly files: SparedFiles
  private record: DataRecord | undefined
  private watched: readonly Place[] = []
  private lookedAt = Number.NEGATIVE_INFINITY
  private searchMs = 0

  constructor(private readonly init: DataGuardInit) {
    this.file = join(init.directory, FILE)
    this.files = init.files ?? PLAIN_FILES
  }

  async load(): Promise<void> {
    const bytes = await this.files.read(this.file)
    try {
      this.record = bytes && recordSchema.parse(JSON.parse(String(bytes)))
    } catch {
      await this.files.discard(this.file)
    }
  }

  report(): LayerData | undefined {
    return this.record && { since: this.record.since, ...(this.record.hidden && { hidden: true }) }
  }

  /** Says which of the recorded data is gone, if any. */
  async missing(): Promise<string | undefined> {
    const places = this.record?.places ?? []
    const mounts = places.some(({ disk }) => disk !== undefined) ? await readMounts() : []
    for (const { path, disk, id } of places) {
      const directory = resolve(this.init.data, path)
      // Checked even if the directory has files: those may be an older copy that the disk used to cover.
      if (disk !== undefined && !mounts.some(({ point }) => point === disk))
        return `its data is on a disk that is not mounted at ${disk}`
      // If it is still the same directory, the program has deleted its files itself.
      if ((await directoryId(directory)) !== id && (await this.contentsAt(path)) === 'none')
        return `${directory} had data, and is now empty or missing`
    }
    return undefined
  }

  /** Starts to watch FLEET_DATA, the disks that are mounted below it, and the host paths and shared `volumes`. */
  async watch(volumes: readonly string[]): Promise<void> {
    const mounts = await readMounts()
    const data = await resolved(this.init.data)
    const own = mountOf(await resolved(this.init.directory), mounts)?.point
    const placeOf = (path: string, real: string): Place => {
      const disk = mountOf(real, mounts)?.point
      return disk === own ? { path } : { path, disk }
    }
    // A FUSE mount below FLEET_DATA is the program's own, and ends with it.
    const below = mounts.filter(({ point, type }) => isBelow(point, data) && !type.startsWith('fuse'))
    const places = [placeOf('', data), ...below.map(({ point }) => placeOf(relative(data, point), point))]
    for (const path of volumes) {
      const real = await resolved(path)
      if (isBelow(path, dirname(this.init.data))) places.push(placeOf(relative(this.init.data, path), real))
      else if (!VOLATILE.test(mountOf(real, mounts)?.type ?? '')) places.push(placeOf(path, real))
    }
    this.watched = places
    this.lookedAt = Number.NEGATIVE_INFINITY
  }

  /** Looks for data if none is known yet, and otherwise from time to time. Returns whether the record changed. */
  async poll(): Promise<boolean> {
    const isKnown = this.record !== undefined && !this.record.hidden
    const pauseMs = isKnown || this.searchMs > SLOW_SEARCH_MS ? RECHECK_MS : 0
    return performance.now() - this.lookedAt >= pauseMs && this.watched.length > 0 && this.look()
  }

  /** Drops the record, so that the program may start on whatever it finds. Returns whether there was one. */
  forget(): Promise<boolean> {
    this.watched = []
    return this.save(undefined)
  }

  /** A host path that is a single file is more likely to be a setting or a device than data. */
  private contentsAt(path: string): Promise<Contents> {
    return isAbsolute(path) ? contentsOf(path) : volumeContents(resolve(this.init.data, path))
  }

  private async look(): Promise<boolean> {
    this.lookedAt = performance.now()
    // Keep the record of data that has vanished under a running program.
    if ((await this.missing()) !== undefined) return false
    const places: DataRecord['places'] = []
    let isHidden = true
    for (const place of this.watched) {
      const directory = resolve(this.init.data, place.path)
      const contents = await this.contentsAt(place.path)
      if (contents !== 'none') places.push({ ...place, id: await directoryId(directory) })
      isHidden &&= contents !== 'visible'
    }
    this.searchMs = performance.now() - this.lookedAt
    const since = this.record?.since ?? (await createdAt(this.init.data))
    const found = { ...this.record, since, hidden: isHidden || undefined, places }
    return this.save(places.length === 0 ? undefined : found)
  }

  private async save(record: DataRecord | undefined): Promise<boolean> {
    const text = JSON.stringify(record)
    if (text === JSON.stringify(this.record)) return false
    try {
      await (record === undefined ? this.files.remove(this.file) : this.files.write(this.file, text))
      this.record = record
      return true
    } catch (error) {
      this.init.log.warn({ err: error }, "cannot record where the program's data is; will retry")
      return false
    }
  }
}

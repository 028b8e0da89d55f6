import type { Random } from '../../../../protocol/index.ts'
import { BLOCK } from '../../../../rollout/images/packs/direct-io.ts'
import type { Disk, DiskFile } from '../../../../rollout/images/packs/disk.ts'

/** The disk operations into which a test can inject a failure. */
export type Call = 'create' | 'write' | 'truncate' | 'sync' | 'remove'

/**
 * An in-memory directory with worst-case crash behaviour. After a host crash, each unsynced write may be complete,
 * partial or lost, an unsynced new file may be missing, and a removed file may reappear.
 */
export interface LossyDisk extends Disk {
  /** Returns a new disk with the state left by a process or host crash. Writes to the old disk do not affect it. */
  crash(of: 'process' | 'host', random: Random): LossyDisk
  /**
   * A fault injection hook, called before each change. Returning an error fails the operation (a write is still partly
   * applied). Returning `halt` stops all further I/O.
   */
  onCall: (call: Call) => Error | 'halt' | undefined
  files(): ReadonlyMap<string, Buffer>
}

interface Content {
  bytes: Buffer
  /** The durable content. */
  synced: Buffer
  /** Unsynced changes, in order. */
  pending: ((bytes: Buffer) => Buffer)[]
}

const never = new Promise<never>(() => undefined)

/** Creates a LossyDisk. With `syncs: false`, sync calls succeed but make nothing durable. */
export function lossyDisk(
  { syncs = true }: { syncs?: boolean } = {},
  names = new Map<string, Content>(),
  syncedNames = new Map<string, Content>(names),
): LossyDisk {
  let dead = false
  const allowed = async (call: Call): Promise<Error | undefined> => {
    await Promise.resolve()
    const verdict = dead ? 'halt' : disk.onCall(call)
    if (verdict === 'halt') dead = true
    return verdict === 'halt' ? never : verdict
  }
  const change = (content: Content, edit: (bytes: Buffer) => Buffer): void => {
    content.bytes = edit(content.bytes)
    content.pending.push(edit)
  }
  const fileOf = (content: Content): DiskFile => ({
    async read(into, position) {
      await Promise.resolve()
      if (dead) return never
      return content.bytes.subarray(position).copy(into)
    },
    async write(parts, position) {
      const error = await allowed('write')
      const all = Buffer.concat(parts)
      const written = error === undefined ? all : all.subarray(0, all.byteLength / 2)
      change(content, bytes => overwrite(bytes, written, position))
      if (error !== undefined) throw error
    },
    writeCold(parts, position) {
      const end = parts.reduce((sum, { byteLength }) => sum + byteLength, position)
      return this.write([...parts, Buffer.alloc(Math.ceil(end / BLOCK) * BLOCK - end)], position)
    },
    size: async () => content.bytes.byteLength,
    async truncate(size) {
      const error = await allowed('truncate')
      if (error !== undefined) throw error
      change(content, bytes => Buffer.from(bytes.subarray(0, size)))
    },
    async sync() {
      // Snapshot the content first, because writes made during the sync do not become durable.
      const [bytes, changes] = [Buffer.from(content.bytes), content.pending.length]
      const error = await allowed('sync')
      if (error !== undefined) throw error
      if (!syncs) return
      content.synced = bytes
      content.pending.splice(0, changes)
    },
    close: async () => undefined,
  })
  const disk: LossyDisk = {
    onCall: () => undefined,
    files: () => new Map([...names].map(([name, { bytes }]) => [name, bytes])),
    list: async () => [...names.keys()],
    async open(name) {
      await Promise.resolve()
      const content = names.get(name)
      if (content === undefined) throw Object.assign(new Error(`no file ${name}`), { code: 'ENOENT' })
      return fileOf(content)
    },
    async create(name) {
      const error = await allowed('create')
      if (error !== undefined) throw error
      const content: Content = { bytes: Buffer.alloc(0), synced: Buffer.alloc(0), pending: [] }
      names.set(name, content)
      return fileOf(content)
    },
    async remove(name) {
      const error = await allowed('remove')
      if (error !== undefined) throw error
      names.delete(name)
    },
    async sync() {
      const error = await allowed('sync')
      if (error !== undefined) throw error
      if (!syncs) return
      syncedNames.clear()
      for (const [name, content] of names) syncedNames.set(name, content)
    },
    crash(of, random) {
      dead = true
      if (of === 'process') return lossyDisk({ syncs }, names, syncedNames)
      const left = new Map<string, Content>()
      for (const [name, content] of new Map([...syncedNames, ...names])) {
        // An unsynced directory change may or may not survive.
        if (syncedNames.get(name) !== names.get(name) && random.int(2) === 0) continue
        const bytes = survived(content, random)
        left.set(name, { bytes, synced: bytes, pending: [] })
      }
      return lossyDisk({ syncs }, left)
    },
  }
  return disk
}

function overwrite(bytes: Buffer, written: Uint8Array, position: number): Buffer {
  const after = Buffer.alloc(Math.max(bytes.byteLength, position + written.byteLength))
  bytes.copy(after)
  after.set(written, position)
  return after
}

/** Returns a file's content after a host crash: the synced bytes plus a random subset of the unsynced sectors. */
function survived({ synced, bytes, pending }: Content, random: Random): Buffer {
  if (pending.length === 0) return synced
  const SECTOR = 512
  const size = [synced.byteLength, bytes.byteLength, random.int(bytes.byteLength + 1)][random.int(3)]!
  const left = Buffer.alloc(Math.max(size, synced.byteLength))
  synced.copy(left)
  // Keep each unsynced sector with 50% probability. If the file was truncated without a sync, `left` is longer than
  // `bytes`, and the extra sectors keep their synced content.
  for (let at = 0; at < left.byteLength; at += SECTOR)
    if (random.int(2) === 0) bytes.subarray(at, at + SECTOR).copy(left, at)
  return left
}

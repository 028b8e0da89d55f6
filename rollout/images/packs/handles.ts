import type { Disk, DiskFile } from './disk.ts'

/** The maximum number of cached open files. The cache may exceed this while more files are in use. */
const MAX_OPEN = 64

/** An LRU cache of open files. A file is never closed while it is in use. */
export interface Handles {
  use<T>(name: string, work: (file: DiskFile) => Promise<T>): Promise<T>
  /** Adds an already open file to the cache. */
  add(name: string, file: DiskFile): void
  /** Drops a file from the cache, and closes it once its last user is done. */
  forget(name: string): void
  /** Closes all files. */
  close(): Promise<void>
}

interface Handle {
  readonly file: Promise<DiskFile>
  users: number
}

export function createHandles(disk: Pick<Disk, 'open'>): Handles {
  /** The open files by name, ordered from least to most recently used. */
  const handles = new Map<string, Handle>()
  const shut = (handle: Handle): Promise<void> => handle.file.then(file => file.close()).catch(() => undefined)
  const shrink = (): void => {
    for (const [name, handle] of handles) {
      if (handles.size <= MAX_OPEN) return
      if (handle.users > 0) continue
      handles.delete(name)
      void shut(handle)
    }
  }
  return {
    async use(name, work) {
      let handle = handles.get(name)
      if (handle === undefined) handle = { file: disk.open(name), users: 0 }
      else handles.delete(name)
      handles.set(name, handle)
      handle.users += 1
      try {
        shrink()
        return await work(await handle.file)
      } catch (error) {
        // Do not cache a failed open: it may succeed next time.
        await handle.file.catch(() => handles.get(name) === handle && handles.delete(name))
        throw error
      } finally {
        handle.users -= 1
        if (handle.users === 0 && handles.get(name) !== handle) void shut(handle)
      }
    },
    add(name, file) {
      handles.set(name, { file: Promise.resolve(file), users: 0 })
      shrink()
    },
    forget(name) {
      const handle = handles.get(name)
      handles.delete(name)
      if (handle?.users === 0) void shut(handle)
    },
    async close() {
      const all = [...handles.values()]
      handles.clear()
      await Promise.all(all.filter(({ users }) => users === 0).map(shut))
    },
  }
}

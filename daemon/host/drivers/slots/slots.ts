import { randomUUID } from 'node:crypto'
import { chmod, lstat, mkdir, readdir, rename } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { type Digest, FleetError, LIMITS, type Millis, toFleetError } from '../../../../protocol/index.ts'
import { type Donor, erase, isEditedSince, type SlotMark, seal, unshare } from '../../../../rollout/index.ts'
import { createSerialQueue } from '../../../base/serial-queue.ts'
import { PLAIN_FILES, type SparedFiles, syncDirectory } from '../../../base/state/index.ts'
import type { SlotInfo } from '../driver.ts'
import { MAX_MARKS, readState, type SlotState, victim, without, withSlot } from './slot-state.ts'

const ASIDE = 'aside-'

/** Lets a new slot link the unchanged files of the current one, `except` for what a program may write to. */
export type Sharing = Pick<Donor, 'except'>

type Unpack = (directory: string, donor?: Donor) => Promise<void>

/**
 * A layer's slots a, b, ..., of which one is current. A slot is listed as holding an image only once that is synced.
 */
export interface Slots {
  /** Loads the state. Returns the slots whose directory is missing, which now count as empty. Throws `corrupt`. */
  load(): Promise<readonly string[]>
  /** Removes crash leftovers and slots beyond `keep`. Returns the paths that this user may not delete. */
  sweep(): Promise<readonly string[]>
  /**
   * Unpacks the image into a slot and seals it, unless a slot holds it. Without `sharing`, unchanged files are moved
   * from what that slot held before. The caller must serialize calls.
   */
  fill(image: Digest, unpack: Unpack, signal: AbortSignal, sharing?: Sharing): Promise<void>
  /**
   * Unpacks the image again if its slot is not current and a file in it has changed. Root can write to a sealed file of
   * the current slot, and so to every slot that shares it.
   */
  repair(image: Digest, unpack: Unpack, signal: AbortSignal): Promise<void>
  /** Gives the current slot its own copy of each file that it shares. */
  unshare(): Promise<void>
  /** Makes the slot with this image current. Throws `not-found`. */
  use(image: Digest): Promise<void>
  /** Records that this slot (null: none) was made current by other means. Throws `corrupt` if the slot is empty. */
  correct(slot: string | null): Promise<void>
  current(): {
    readonly digest: Digest | undefined
    readonly slot: string | undefined
    readonly previous: Digest | undefined
    readonly directory: string | undefined
    readonly since: Millis | undefined
    readonly marks: readonly SlotMark[]
  }
  /** The slot that holds the image, preferring an untainted one. */
  find(image: Digest): string | undefined
  /** The directory of the slot that `find` gives. */
  directoryOf(image: Digest): string | undefined
  /** Empties every slot but the current one. */
  clearOthers(): Promise<void>
  /** Sets the taints of the current slot. On disk when it resolves. */
  mark(change: (marks: readonly SlotMark[]) => readonly SlotMark[]): Promise<void>
  list(): readonly SlotInfo[]
}

/** `keep`: how many slots stay besides the current one. */
export function createSlots(directory: string, keep: () => number, files: SparedFiles = PLAIN_FILES): Slots {
  const names = (): string[] =>
    Array.from({ length: Math.min(keep() + 1, LIMITS.slots) }, (_, index) => String.fromCharCode(97 + index))
  const file = join(directory, 'slots.json')
  const root = join(directory, 'slots')
  const path = (slot: string): string => join(root, slot)
  const inTurn = createSerialQueue()
  let state: SlotState = { slots: {}, current: null, previous: null }
  let filling: string | undefined

  /** Changes the state on disk, then in memory. `change` gets the latest state, and may throw to leave it unchanged. */
  const commit = (change: (state: SlotState) => SlotState): Promise<void> =>
    inTurn(async () => {
      const next = change(state)
      if (next === state) return
      await files.write(file, `${JSON.stringify(next, null, 2)}\n`)
      state = next
    })

  const holding = (image: Digest): string[] =>
    Object.keys(state.slots).filter(slot => state.slots[slot]?.image === image)
  const isClean = (slot: string): boolean => state.slots[slot]?.marks.length === 0
  const find = (image: Digest): string | undefined => holding(image).find(isClean) ?? holding(image)[0]
  const held = (slot: string | null): Digest | undefined => (slot === null ? undefined : state.slots[slot]?.image)

  const markUnshared = (slot: string): Promise<void> =>
    commit(now => (slot in now.slots ? withSlot(now, slot, { sharedAt: undefined }) : now))

  const moveAside = async (slot: string): Promise<string> => {
    const aside = path(`${ASIDE}${randomUUID()}`)
    await rename(path(slot), aside)
    return aside
  }
  /** Deletes a slot. If another user's files prevent that, it is moved aside, and each start tries again. */
  const remove = (slot: string): Promise<string | undefined> =>
    erase(path(slot)).then(
      () => undefined,
      () => moveAside(slot),
    )

  /** Unpacks and seals, in place of whatever the slot's directory holds. */
  const write = async (slot: string, unpack: Unpack, signal: AbortSignal, donor?: Donor): Promise<void> => {
    await remove(slot)
    await mkdir(path(slot))
    // Override the umask: the program may run as another user.
    for (const each of [root, path(slot)]) await chmod(each, 0o755)
    await unpack(path(slot), donor)
    await seal(path(slot), signal)
    await syncDirectory(root)
  }

  /** Returns false if the current slot stopped being fit to share before the new one was complete. */
  const writeLinked = async (slot: string, unpack: Unpack, signal: AbortSignal, sharing: Sharing): Promise<boolean> => {
    const from = state.current
    if (from === null || !isClean(from)) return false
    await commit(now =>
      now.slots[from]?.sharedAt === undefined && from in now.slots
        ? withSlot(now, from, { sharedAt: Date.now() })
        : now,
    )
    await write(slot, unpack, signal, { ...sharing, directory: path(from), how: 'link' })
    return isClean(from) && state.slots[from]?.sharedAt !== undefined
  }

  /** Returns false if the disk has no room for both the old and the new content. */
  const writeMoved = async (slot: string, unpack: Unpack, signal: AbortSignal): Promise<boolean> => {
    const directory = await moveAside(slot).catch(() => undefined)
    if (directory === undefined) return false
    try {
      await write(slot, unpack, signal, { directory, how: 'move', except: [] })
      return true
    } catch (error) {
      if (toFleetError(error).code !== 'no-space') throw error
      return false
    } finally {
      await remove(basename(directory))
    }
  }

  return {
    find,
    directoryOf(image) {
      const slot = find(image)
      return slot === undefined ? undefined : path(slot)
    },
    async clearOthers() {
      let others: string[] = []
      await commit(now => {
        others = Object.keys(now.slots).filter(slot => slot !== now.current)
        return others.reduce(without, now)
      })
      for (const slot of others) await remove(slot)
    },
    current: () => ({
      digest: held(state.current),
      slot: state.current ?? undefined,
      previous: held(state.previous),
      directory: state.current === null ? undefined : path(state.current),
      since: state.current === null ? undefined : (state.slots[state.current]?.since as Millis | undefined),
      marks: state.current === null ? [] : (state.slots[state.current]?.marks ?? []),
    }),
    list: () =>
      [...new Set([...names(), ...Object.keys(state.slots)])].sort().map(name => {
        const digest = held(name)
        if (digest === undefined) return { name, digest, role: 'empty' }
        return {
          name,
          digest,
          role: name === state.current ? 'current' : name === state.previous ? 'previous' : 'kept',
        }
      }),

    async load() {
      await mkdir(root, { recursive: true, mode: 0o755 })
      const read = await readState(file, root, files)
      const missing: string[] = []
      for (const slot of Object.keys(read.slots)) {
        const info = await lstat(path(slot)).catch(() => undefined)
        if (info?.isDirectory() !== true) missing.push(slot)
      }
      state = missing.reduce(without, read)
      return missing
    },

    async sweep() {
      await commit(now =>
        Object.keys(now.slots)
          .filter(slot => !names().includes(slot) && slot !== now.current && slot !== now.previous)
          .reduce(without, now),
      )
      const left: string[] = []
      for (const name of await readdir(root)) {
        if (state.slots[name] !== undefined || name === filling) continue
        if (name.startsWith(ASIDE)) await erase(path(name)).catch(() => left.push(path(name)))
        else left.push(...([await remove(name)].filter(aside => aside !== undefined) as string[]))
      }
      return left
    },

    async fill(image, unpack, signal, sharing) {
      // A tainted slot does not count, because it is the one to be replaced.
      if (holding(image).some(isClean)) return
      const isReinstall = holding(image).length > 0
      let isRecyclable = false
      // Record the slot as empty before touching it, and as full only after it is synced.
      await commit(now => {
        filling = victim(names(), now)
        isRecyclable = isClean(filling) && !isReinstall
        return without(now, filling)
      })
      const slot = filling!
      try {
        const isLinked = sharing !== undefined && (await writeLinked(slot, unpack, signal, sharing))
        const isMoved = sharing === undefined && isRecyclable && (await writeMoved(slot, unpack, signal))
        if (!isLinked && !isMoved) await write(slot, unpack, signal)
        await commit(now => {
          signal.throwIfAborted()
          const order = 1 + Math.max(0, ...Object.values(now.slots).map(other => other.order))
          return withSlot(now, slot, { image, order, marks: [], sharedAt: isLinked ? Date.now() : undefined })
        })
      } catch (error) {
        // Free the space. If this fails too, the next fill or start does it.
        await remove(slot).catch(() => undefined)
        throw error
      } finally {
        filling = undefined
      }
    },

    async repair(image, unpack, signal) {
      const slot = find(image)
      if (slot === undefined || slot === state.current || !isClean(slot)) return
      const { sharedAt } = state.slots[slot]!
      if (sharedAt === undefined || !(await isEditedSince(path(slot), sharedAt))) return
      // The slot is replaced only by a complete copy, since it may be the last way back.
      let spare = `${ASIDE}${randomUUID()}`
      try {
        await write(spare, unpack, signal)
        if (held(slot) !== image) return
        const copy = path(spare)
        spare = basename(await moveAside(slot))
        await rename(copy, path(slot))
        await syncDirectory(root)
        await markUnshared(slot)
      } finally {
        await remove(spare)
      }
    },

    async unshare() {
      const slot = state.current
      if (slot === null || state.slots[slot]?.sharedAt === undefined) return
      await unshare(path(slot))
      await markUnshared(slot)
    },

    use: image =>
      commit(now => {
        const slot = find(image)
        if (slot === undefined)
          throw new FleetError('not-found', `no slot holds image ${image.slice(0, 12)}; stage it first`)
        if (slot === now.current) return now
        return { ...withSlot(now, slot, { since: Date.now() }), current: slot, previous: now.current }
      }),

    correct: slot =>
      commit(now => {
        if (slot === now.current) return now
        if (slot === null) return { ...now, current: null, previous: null }
        if (now.slots[slot] === undefined)
          throw new FleetError('corrupt', `slot ${slot} of ${root} is running but is recorded as empty`)
        return { ...withSlot(now, slot, { since: Date.now() }), current: slot, previous: now.current }
      }),

    mark: change =>
      commit(now => {
        if (now.current === null) return now
        return withSlot(now, now.current, { marks: change(now.slots[now.current]!.marks).slice(0, MAX_MARKS) })
      }),
  }
}

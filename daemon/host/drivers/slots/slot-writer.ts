import { randomUUID } from 'node:crypto'
import { chmod, mkdir, readdir, rename } from 'node:fs/promises'
import { basename } from 'node:path'
import { type Digest, toFleetError } from '../../../../protocol/index.ts'
import {
  type Donor,
  deleteListing,
  erase,
  isEditedSince,
  saveListing,
  seal,
  type Unpacked,
  unshare,
} from '../../../../rollout/index.ts'
import { syncDirectory } from '../../../base/state/index.ts'
import { listingFileOf, type SlotTable, victim, without, withSlot } from './slot-state.ts'

const ASIDE = 'aside-'

/**
 * Lets a new slot hard-link unchanged files from the current slot. `except` lists the paths that a program may write.
 */
export type Sharing = Pick<Donor, 'except'>

/** Nothing if it is not known what the directory holds. All of it is then sealed, and it gets no listing. */
// biome-ignore lint/suspicious/noConfusingVoidType: `undefined` would not accept a function without a result.
export type UnpackResult = Unpacked | void

export type Unpack = (directory: string, donor?: Donor) => Promise<UnpackResult>

/** Changes what the slots hold. */
export interface SlotWriter {
  /**
   * Removes crash leftovers and slots beyond the `keep` limit. Returns the paths that it lacks permission to delete.
   */
  sweep(): Promise<readonly string[]>
  /**
   * Unpacks the image into a slot and makes the slot read-only, unless the image is already staged. Without `sharing`,
   * unchanged files are reused from the slot's previous contents. The caller must serialize calls.
   */
  fill(image: Digest, unpack: Unpack, signal: AbortSignal, sharing?: Sharing): Promise<void>
  /**
   * Unpacks the image again if its slot is not current and has been modified, as happens when root edits a file that is
   * hard-linked with the current slot. If the slot was ever current, the paths that its program may write to
   * (`scratch`) count as modified.
   */
  repair(image: Digest, unpack: Unpack, signal: AbortSignal, scratch?: readonly string[]): Promise<void>
  /**
   * Whether the image's slot may contain files that are not world-readable. False only if the slot was just unpacked
   * without such files and has not been current since.
   */
  mayHavePrivateFiles(image: Digest): boolean
  /** Replaces the files that a slot shares by hard link with private copies. The default is the current slot. */
  unshare(slot?: string): Promise<void>
  /** Empties every slot but the current one. */
  clearOthers(): Promise<void>
}

export function createSlotWriter(table: SlotTable): SlotWriter {
  const { root, path } = table
  const { moveAside, remove, write, patch, writeMoved, sealedPublic } = slotDirectories(table)
  let filling: string | undefined

  /**
   * Fills a slot, hard-linking unchanged files from the current slot. Returns false if the current slot's files are, or
   * become, unsafe to share. `put` is `write` or `patch`.
   */
  const writeLinked = async (
    put: typeof patch,
    slot: string,
    unpack: Unpack,
    signal: AbortSignal,
    sharing: Sharing,
  ): Promise<boolean> => {
    const from = table.state.current
    if (from === null || !table.isClean(from)) return false
    await table.commit(now =>
      now.slots[from]?.sharedAt === undefined && from in now.slots
        ? withSlot(now, from, { sharedAt: Date.now() })
        : now,
    )
    await put(slot, unpack, signal, {
      ...sharing,
      directory: path(from),
      how: 'link',
      listing: listingFileOf(path(from)),
    })
    return table.isClean(from) && table.state.slots[from]?.sharedAt !== undefined
  }

  return {
    async clearOthers() {
      let others: string[] = []
      await table.commit(now => {
        others = Object.keys(now.slots).filter(slot => slot !== now.current)
        return others.reduce(without, now)
      })
      for (const slot of others) await remove(slot)
    },

    async sweep() {
      await table.commit(now =>
        Object.keys(now.slots)
          .filter(slot => !table.names().includes(slot) && slot !== now.current && slot !== now.previous)
          .reduce(without, now),
      )
      const left: string[] = []
      for (const name of await readdir(root)) {
        if (table.state.slots[name] !== undefined || name === filling) continue
        if (name.startsWith(ASIDE)) await erase(path(name)).catch(() => left.push(path(name)))
        else left.push(...([await remove(name)].filter(aside => aside !== undefined) as string[]))
      }
      return left
    },

    async fill(image, unpack, signal, sharing) {
      // Skip staging if an untainted slot already holds the image. A tainted copy must be reinstalled.
      if (table.holding(image).some(slot => table.isClean(slot))) return
      const isReinstall = table.holding(image).length > 0
      let isRecyclable = false
      // Record the slot as empty before touching it, and as full only after it is synced.
      await table.commit(now => {
        filling = victim(table.names(), now)
        isRecyclable = table.isClean(filling) && !isReinstall
        return without(now, filling)
      })
      const slot = filling!
      try {
        const isLinked =
          sharing !== undefined && (await writeLinked(isRecyclable ? patch : write, slot, unpack, signal, sharing))
        const isMoved = sharing === undefined && isRecyclable && (await writeMoved(slot, unpack, signal))
        if (!isLinked && !isMoved) await write(slot, unpack, signal)
        await table.commit(now => {
          signal.throwIfAborted()
          const order = 1 + Math.max(0, ...Object.values(now.slots).map(other => other.order))
          return withSlot(now, slot, { image, order, marks: [], sharedAt: isLinked ? Date.now() : undefined })
        })
      } catch (error) {
        // Delete the partly written slot. If that fails too, the next fill or daemon start deletes it.
        await remove(slot).catch(() => undefined)
        throw error
      } finally {
        filling = undefined
      }
    },

    async repair(image, unpack, signal, scratch = []) {
      const slot = table.find(image)
      if (slot === undefined || slot === table.state.current || !table.isClean(slot)) return
      const { sharedAt, since } = table.state.slots[slot]!
      const hasRun = since !== undefined || slot === table.state.previous
      // If the program has run in this slot and has writable (`scratch`) paths, unpack again without checking for
      // edits. Those paths always look edited, and unpacking verifies every file anyway.
      const donor: Donor | undefined =
        hasRun && scratch.length > 0 ? { directory: path(slot), how: 'link', except: scratch } : undefined
      if (donor === undefined && (sharedAt === undefined || !(await isEditedSince(path(slot), sharedAt)))) return
      // Unpack a complete copy before replacing the slot, which may be the only rollback target.
      let spare = `${ASIDE}${randomUUID()}`
      try {
        await write(spare, unpack, signal, donor)
        if (table.held(slot) !== image) return
        const copy = path(spare)
        spare = basename(await moveAside(slot))
        await rename(copy, path(slot))
        await syncDirectory(root)
        if (donor === undefined) await table.markUnshared(slot)
      } finally {
        await remove(spare)
      }
    },

    mayHavePrivateFiles(image) {
      const slot = table.find(image)
      return slot === undefined || !sealedPublic.has(slot) || table.state.slots[slot]?.since !== undefined
    },

    async unshare(slot = table.state.current ?? undefined) {
      if (slot === undefined || table.state.slots[slot]?.sharedAt === undefined) return
      await unshare(path(slot))
      await table.markUnshared(slot)
    },
  }
}

/** File operations on slot directories. None of them updates `SlotTable`, the record of which image each slot holds. */
function slotDirectories({ root, path }: Pick<SlotTable, 'root' | 'path'>) {
  /** The slots in which all files were world-readable when this process sealed them. */
  const sealedPublic = new Set<string>()
  const moveAside = async (slot: string): Promise<string> => {
    sealedPublic.delete(slot)
    const aside = path(`${ASIDE}${randomUUID()}`)
    await rename(path(slot), aside)
    return aside
  }
  /** Deletes a slot. If another user's files prevent that, moves the slot aside, and each daemon start retries. */
  const clear = (slot: string): Promise<string | undefined> => {
    sealedPublic.delete(slot)
    return erase(path(slot)).then(
      () => undefined,
      () => moveAside(slot),
    )
  }
  const remove: typeof clear = slot => {
    deleteListing(listingFileOf(path(slot)))
    return clear(slot)
  }

  const unpackAndSeal = async (slot: string, unpack: Unpack, signal: AbortSignal, donor?: Donor): Promise<void> => {
    const unpacked = (await unpack(path(slot), donor)) ?? undefined
    const { hasPrivateFiles } = await seal(path(slot), signal, unpacked?.changes)
    await syncDirectory(root)
    if (slot.startsWith(ASIDE)) return
    if (!hasPrivateFiles) sealedPublic.add(slot)
    if (unpacked !== undefined) saveListing(listingFileOf(path(slot)), unpacked.listing)
  }

  /** Replaces a slot's contents with the unpacked image, and makes them read-only. */
  const write = async (slot: string, unpack: Unpack, signal: AbortSignal, donor?: Donor): Promise<void> => {
    // Keep the slot's listing, which a donor that was moved aside still needs.
    await clear(slot)
    await mkdir(path(slot))
    // Override the umask: the program may run as another user.
    for (const each of [root, path(slot)]) await chmod(each, 0o755)
    await unpackAndSeal(slot, unpack, signal, donor)
  }

  /** Like `write`, but changes only what differs from the slot's present contents. */
  const patch = async (slot: string, unpack: Unpack, signal: AbortSignal, donor: Donor): Promise<void> => {
    const trash = `${ASIDE}${randomUUID()}`
    sealedPublic.delete(slot)
    try {
      await unpackAndSeal(slot, unpack, signal, { ...donor, trash: path(trash) }).finally(() => remove(trash))
    } catch {
      signal.throwIfAborted()
      // The old contents may be in the way, or take up the room. Any other error occurs again.
      await write(slot, unpack, signal, donor)
    }
  }

  /** Refills a slot, reusing its unchanged files. Returns false if the disk cannot hold both old and new contents. */
  const writeMoved = async (slot: string, unpack: Unpack, signal: AbortSignal): Promise<boolean> => {
    const directory = await moveAside(slot).catch(() => undefined)
    if (directory === undefined) return false
    try {
      await write(slot, unpack, signal, { directory, how: 'move', except: [], listing: listingFileOf(path(slot)) })
      return true
    } catch (error) {
      if (toFleetError(error).code !== 'no-space') throw error
      return false
    } finally {
      await remove(basename(directory))
    }
  }

  return { moveAside, remove, write, patch, writeMoved, sealedPublic }
}

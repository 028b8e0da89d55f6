import { randomUUID } from 'node:crypto'
import { chmod, lstat, mkdir, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import * as z from 'zod'
import { type Digest, FleetError, LIMITS, type Millis, parseDigest } from '../../../../protocol/index.ts'
import { type SlotMark, slotMarkSchema } from '../../../../rollout/index.ts'
import { createSerialQueue } from '../../../base/serial-queue.ts'
import { PLAIN_FILES, type SparedFiles, syncDirectory } from '../../../base/state/index.ts'
import type { SlotInfo } from '../driver.ts'
import { seal, unseal } from './seal.ts'

const MAX_MARKS = 16

const ASIDE = 'aside-'

const slotName = z.string().regex(/^[a-i]$/)
const stateSchema = z.object({
  /** The complete slots. One that is empty or being filled is not listed. */
  slots: z.record(
    slotName,
    z.object({
      image: z
        .string()
        .regex(/^[0-9a-f]{64}$/)
        .transform(parseDigest),
      /** Grows with each staging: the smallest is the oldest. */
      order: z.number().int().nonnegative(),
      /** When it last became current, by the wall clock. Absent in what an older fleetd wrote. */
      since: z.number().int().nonnegative().optional(),
      /** The slot's taints. They last until its content is replaced. */
      marks: z.array(slotMarkSchema).max(MAX_MARKS).default([]),
    }),
  ),
  current: slotName.nullable(),
  previous: slotName.nullable(),
})
type SlotState = z.infer<typeof stateSchema>

/**
 * A layer's slots a, b, ..., of which one is current. A slot is listed as holding an image only once that is synced.
 */
export interface Slots {
  /** Loads the state. Returns the slots whose directory is missing, which now count as empty. Throws `corrupt`. */
  load(): Promise<readonly string[]>
  /** Removes crash leftovers and slots beyond `keep`. Returns the paths that this user may not delete. */
  sweep(): Promise<readonly string[]>
  /** Unpacks the image into a slot and seals it, unless a slot holds it. The caller must serialize calls. */
  fill(image: Digest, unpack: (directory: string) => Promise<void>, signal: AbortSignal): Promise<void>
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

  const erase = async (name: string): Promise<void> => {
    await unseal(path(name))
    await rm(path(name), { recursive: true, force: true })
  }
  /** Deletes a slot. If another user's files prevent that, it is moved aside, and each start tries again. */
  const remove = async (slot: string): Promise<string | undefined> => {
    try {
      await erase(slot)
      return undefined
    } catch {
      const aside = path(`${ASIDE}${randomUUID()}`)
      await rename(path(slot), aside)
      return aside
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
        if (name.startsWith(ASIDE)) await erase(name).catch(() => left.push(path(name)))
        else left.push(...([await remove(name)].filter(aside => aside !== undefined) as string[]))
      }
      return left
    },

    async fill(image, unpack, signal) {
      // A tainted slot does not count, because it is the one to be replaced.
      if (holding(image).some(isClean)) return
      // Record the slot as empty before touching it, and as full only after it is synced.
      await commit(now => {
        filling = victim(names(), now)
        return without(now, filling)
      })
      const slot = filling!
      try {
        await remove(slot)
        await mkdir(path(slot))
        // Override the umask: the program may run as another user.
        for (const each of [root, path(slot)]) await chmod(each, 0o755)
        await unpack(path(slot))
        await seal(path(slot), signal)
        await syncDirectory(root)
        await commit(now => {
          signal.throwIfAborted()
          const order = 1 + Math.max(0, ...Object.values(now.slots).map(other => other.order))
          return { ...now, slots: { ...now.slots, [slot]: { image, order, marks: [] } } }
        })
      } catch (error) {
        // Free the space. If this fails too, the next fill or start does it.
        await remove(slot).catch(() => undefined)
        throw error
      } finally {
        filling = undefined
      }
    },

    use: image =>
      commit(now => {
        const slot = find(image)
        if (slot === undefined)
          throw new FleetError('not-found', `no slot holds image ${image.slice(0, 12)}; stage it first`)
        if (slot === now.current) return now
        const slots = { ...now.slots, [slot]: { ...now.slots[slot]!, since: Date.now() } }
        return { ...now, slots, current: slot, previous: now.current }
      }),

    correct: slot =>
      commit(now => {
        if (slot === now.current) return now
        if (slot === null) return { ...now, current: null, previous: null }
        const held = now.slots[slot]
        if (held === undefined)
          throw new FleetError('corrupt', `slot ${slot} of ${root} is running but is recorded as empty`)
        const slots = { ...now.slots, [slot]: { ...held, since: Date.now() } }
        return { ...now, slots, current: slot, previous: now.current }
      }),

    mark: change =>
      commit(now => {
        if (now.current === null) return now
        const slot = now.slots[now.current]!
        const marks = change(slot.marks).slice(0, MAX_MARKS)
        return { ...now, slots: { ...now.slots, [now.current]: { ...slot, marks: [...marks] } } }
      }),
  }
}

/** The slot to fill next: an empty one, else the oldest unused one, and the previous one only as a last resort. */
function victim(names: readonly string[], state: SlotState): string {
  const oldestFirst = names
    .filter(name => name !== state.current)
    .sort((a, b) => (state.slots[a]?.order ?? 0) - (state.slots[b]?.order ?? 0))
  return (
    oldestFirst.find(name => state.slots[name] === undefined) ??
    oldestFirst.find(name => name !== state.previous) ??
    oldestFirst[0]!
  )
}

function without(state: SlotState, slot: string): SlotState {
  if (state.slots[slot] === undefined) return state
  const { [slot]: _, ...slots } = state.slots
  return {
    slots,
    current: state.current === slot ? null : state.current,
    previous: state.previous === slot ? null : state.previous,
  }
}

async function readState(file: string, root: string, files: SparedFiles): Promise<SlotState> {
  const empty = { slots: {}, current: null, previous: null }
  const text = (await files.read(file))?.toString()
  if (text === undefined) return empty
  try {
    const state = stateSchema.parse(JSON.parse(text))
    if ([state.current, state.previous].every(slot => slot === null || state.slots[slot] !== undefined)) return state
  } catch {
    // Reported below.
  }
  if (await files.discard(file)) return empty
  throw new FleetError(
    'corrupt',
    `${file} is damaged; check in ${root} what was running, then remove the file to start with empty slots`,
  )
}

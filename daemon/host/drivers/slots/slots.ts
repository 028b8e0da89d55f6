import { type Digest, FleetError, type Millis } from '../../../../protocol/index.ts'
import type { Taint } from '../../../../rollout/index.ts'
import { PLAIN_FILES, type SparedFiles } from '../../../base/state/index.ts'
import type { DriverSlots, SlotInfo } from '../driver.ts'
import { MAX_TAINTS, SlotTable, withSlot } from './slot-state.ts'
import { createSlotWriter, type SlotWriter } from './slot-writer.ts'

/** A layer's slots (a, b, ...), of which one is current. A slot's image is listed only after it is synced to disk. */
export interface Slots extends SlotWriter {
  /**
   * Loads the slot state, and throws `corrupt` if it is damaged. Returns the slots that now count as empty because
   * their directories are missing.
   */
  load(): Promise<readonly string[]>
  /** Makes the slot that holds this image current. Throws `not-found` if there is no such slot. */
  use(image: Digest): Promise<void>
  /**
   * Corrects the record of which slot is current, for a change not made through `use`. Null means that no slot is
   * current. Throws `corrupt` if the slot is empty.
   */
  correct(slot: string | null): Promise<void>
  readonly current: DriverSlots['current']
  /** The slot that holds the image, preferring an untainted one. */
  find(image: Digest): string | undefined
  /** The directory of the slot that holds the image, preferring an untainted slot. */
  directoryOf(image: Digest): string | undefined
  /** Describes a slot that holds an image. */
  at(slot: string): { readonly slot: string; readonly digest: Digest; readonly directory: string } | undefined
  /** Records that a program runs in a slot that is not current, and may write to it. */
  markUsed(slot: string): Promise<void>
  /** Sets the taints of the current slot. Resolves once they are on disk. */
  changeTaints(change: (taints: readonly Taint[]) => readonly Taint[]): Promise<void>
  list(): readonly SlotInfo[]
}

/** Creates a layer's slots. `keep` returns how many slots to retain besides the current one. */
export function createSlots(directory: string, keep: () => number, files: SparedFiles = PLAIN_FILES): Slots {
  const table = new SlotTable(directory, keep, files)
  return {
    ...createSlotWriter(table),
    find: image => table.find(image),
    directoryOf(image) {
      const slot = table.find(image)
      return slot === undefined ? undefined : table.path(slot)
    },
    at(slot) {
      const digest = table.held(slot)
      return digest && { slot, digest, directory: table.path(slot) }
    },
    current() {
      const { slots, current, previous } = table.state
      return {
        digest: table.held(current),
        slot: current ?? undefined,
        previous: table.held(previous),
        directory: current === null ? undefined : table.path(current),
        since: current === null ? undefined : (slots[current]?.since as Millis | undefined),
        taints: current === null ? [] : (slots[current]?.marks ?? []),
      }
    },
    list: () =>
      [...new Set([...table.names(), ...Object.keys(table.state.slots)])].sort().map(name => {
        const digest = table.held(name)
        if (digest === undefined) return { name, digest, role: 'empty' }
        return {
          name,
          digest,
          role: name === table.state.current ? 'current' : name === table.state.previous ? 'previous' : 'kept',
        }
      }),

    load: () => table.load(),
    use: image =>
      table.commit(now => {
        const slot = table.find(image)
        if (slot === undefined)
          throw new FleetError('not-found', `image ${image.slice(0, 12)} is not unpacked in any of the layer's slots`)
        if (slot === now.current) return now
        return { ...withSlot(now, slot, { since: Date.now() }), current: slot, previous: now.current }
      }),

    markUsed: slot => table.commit(now => withSlot(now, slot, { since: Date.now() })),

    correct: slot =>
      table.commit(now => {
        if (slot === now.current) return now
        if (slot === null) return { ...now, current: null, previous: null }
        if (now.slots[slot] === undefined)
          throw new FleetError(
            'corrupt',
            `slot ${slot} of ${table.root} is in use, but fleetd has no record of its image`,
          )
        return { ...withSlot(now, slot, { since: Date.now() }), current: slot, previous: now.current }
      }),

    changeTaints: change =>
      table.commit(now => {
        if (now.current === null) return now
        return withSlot(now, now.current, { marks: change(now.slots[now.current]!.marks).slice(0, MAX_TAINTS) })
      }),
  }
}

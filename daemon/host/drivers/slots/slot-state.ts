import { lstat, mkdir } from 'node:fs/promises'
import { basename, join } from 'node:path'
import * as z from 'zod'
import { type Digest, LIMITS, parseDigest } from '../../../../protocol/index.ts'
import { taintSchema } from '../../../../rollout/index.ts'
import { createSerialQueue } from '../../../base/serial-queue.ts'
import { readRecord, type SparedFiles } from '../../../base/state/index.ts'

export const MAX_TAINTS = 16

const slotName = z.string().regex(/^[a-i]$/)
const stateSchema = z.object({
  /** The fully unpacked slots. Empty and partly filled slots are not listed. */
  slots: z.record(
    slotName,
    z.object({
      image: z
        .string()
        .regex(/^[0-9a-f]{64}$/)
        .transform(parseDigest),
      /** A sequence number assigned at staging. The oldest slot has the smallest. */
      order: z.number().int().nonnegative(),
      /** The wall-clock time at which the slot last became current. Older fleetd versions do not write it. */
      since: z.number().int().nonnegative().optional(),
      /**
       * The wall-clock time from which the slot may have files hard-linked with other slots. Absent if it has no such
       * files.
       */
      sharedAt: z.number().nonnegative().optional(),
      /** The slot's taints, which are cleared when the slot's content is replaced. */
      marks: z.array(taintSchema).max(MAX_TAINTS).default([]),
    }),
  ),
  current: slotName.nullable(),
  previous: slotName.nullable(),
})
export type SlotState = z.infer<typeof stateSchema>

/** The file with the listing of the slot in `directory`. It lies outside `slots/`, which holds only slots. */
export const listingFileOf = (directory: string): string => join(directory, '../../listings', basename(directory))

/** Which slot holds which image, in memory and in `slots.json`. */
export class SlotTable {
  readonly root: string
  private readonly file: string
  private readonly inTurn = createSerialQueue()
  private committed: SlotState = { slots: {}, current: null, previous: null }

  constructor(
    directory: string,
    private readonly keep: () => number,
    private readonly files: SparedFiles,
  ) {
    this.root = join(directory, 'slots')
    this.file = join(directory, 'slots.json')
  }

  get state(): SlotState {
    return this.committed
  }

  readonly path = (slot: string): string => `${this.root}/${slot}`

  async load(): Promise<readonly string[]> {
    await mkdir(this.root, { recursive: true, mode: 0o755 })
    const read = await readState(this.file, this.root, this.files)
    const missing: string[] = []
    for (const slot of Object.keys(read.slots)) {
      const info = await lstat(this.path(slot)).catch(() => undefined)
      if (info?.isDirectory() !== true) missing.push(slot)
    }
    this.committed = missing.reduce(without, read)
    return missing
  }

  /** Updates the state on disk, then in memory. `change` receives the latest state, and may throw to cancel. */
  commit(change: (state: SlotState) => SlotState): Promise<void> {
    return this.inTurn(async () => {
      const next = change(this.state)
      if (next === this.state) return
      await this.files.write(this.file, `${JSON.stringify(next, null, 2)}\n`)
      this.committed = next
    })
  }

  markUnshared(slot: string): Promise<void> {
    return this.commit(now => (slot in now.slots ? withSlot(now, slot, { sharedAt: undefined }) : now))
  }

  names(): string[] {
    return Array.from({ length: Math.min(this.keep() + 1, LIMITS.slots) }, (_, index) =>
      String.fromCharCode(97 + index),
    )
  }

  holding(image: Digest): string[] {
    return Object.keys(this.state.slots).filter(slot => this.held(slot) === image)
  }

  isClean(slot: string): boolean {
    return this.state.slots[slot]?.marks.length === 0
  }

  find(image: Digest): string | undefined {
    return this.holding(image).find(slot => this.isClean(slot)) ?? this.holding(image)[0]
  }

  held(slot: string | null): Digest | undefined {
    return slot === null ? undefined : this.state.slots[slot]?.image
  }
}

/** Picks the slot to fill next: an empty slot, else the oldest unused slot, else the one kept for rollback. */
export function victim(names: readonly string[], state: SlotState): string {
  const oldestFirst = names
    .filter(name => name !== state.current)
    .sort((a, b) => (state.slots[a]?.order ?? 0) - (state.slots[b]?.order ?? 0))
  return (
    oldestFirst.find(name => state.slots[name] === undefined) ??
    oldestFirst.find(name => name !== state.previous) ??
    oldestFirst[0]!
  )
}

export const withSlot = (state: SlotState, slot: string, change: Partial<SlotState['slots'][string]>): SlotState => ({
  ...state,
  slots: { ...state.slots, [slot]: { ...state.slots[slot]!, ...change } },
})

export function without(state: SlotState, slot: string): SlotState {
  if (state.slots[slot] === undefined) return state
  const { [slot]: _, ...slots } = state.slots
  return {
    slots,
    current: state.current === slot ? null : state.current,
    previous: state.previous === slot ? null : state.previous,
  }
}

async function readState(file: string, root: string, files: SparedFiles): Promise<SlotState> {
  const whole = stateSchema.refine(state =>
    [state.current, state.previous].every(slot => slot === null || slot in state.slots),
  )
  const stored = await readRecord(files, file, whole, `look in ${root} to see which image was running`)
  return stored ?? { slots: {}, current: null, previous: null }
}

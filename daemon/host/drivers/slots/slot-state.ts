import * as z from 'zod'
import { FleetError, parseDigest } from '../../../../protocol/index.ts'
import { slotMarkSchema } from '../../../../rollout/index.ts'
import type { SparedFiles } from '../../../base/state/index.ts'

export const MAX_MARKS = 16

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
      /** Set if it may share files with other slots: since when, by the wall clock. */
      sharedAt: z.number().nonnegative().optional(),
      /** The slot's taints. They last until its content is replaced. */
      marks: z.array(slotMarkSchema).max(MAX_MARKS).default([]),
    }),
  ),
  current: slotName.nullable(),
  previous: slotName.nullable(),
})
export type SlotState = z.infer<typeof stateSchema>

/** The slot to fill next: an empty one, else the oldest unused one, and the previous one only as a last resort. */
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

export async function readState(file: string, root: string, files: SparedFiles): Promise<SlotState> {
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

import * as z from 'zod'
import { type Digest, fields, openObject } from '../../../protocol/index.ts'
import type { SwitchReport } from '../../replacement/index.ts'
import { slotMarkSchema } from '../drift/index.ts'

const slotName = z.enum(['a', 'b'])
export type SlotName = z.infer<typeof slotName>

/** Null while the partition is empty or being written. */
const contentSchema = openObject({
  image: fields.digest,
  /** When it was last committed. */
  since: fields.time.optional(),
  marks: z.array(slotMarkSchema),
}).nullable()

const trialSchema = openObject({
  slot: slotName,
  /** The permit under which it runs. */
  token: z.number(),
  /** `arming` and `committing` are stored before the boot loader is updated, `armed` and `committed` after. */
  stage: z.enum(['arming', 'armed', 'started', 'committing', 'committed', 'abandoned', 'failed']),
  /** The kernel's ids of the boot that began the trial, and of the one that reached its stage. */
  armedIn: z.string(),
  reachedIn: z.string(),
  failure: z.object({ reason: z.string(), isUnproven: z.boolean() }).optional(),
})
export type Trial = z.infer<typeof trialSchema>

/** The fleetd of both systems reads this, so a later release may only add to it. */
export const bootStateSchema = openObject({
  slots: z.object({ a: contentSchema, b: contentSchema }),
  booted: slotName,
  /** The slot that every reset returns to. It is never written. */
  good: slotName,
  trial: trialSchema.nullable(),
})
export type BootState = z.infer<typeof bootStateSchema>

export const otherSlot = (slot: SlotName): SlotName => (slot === 'a' ? 'b' : 'a')

export const isOnTrial = ({ booted, good }: BootState): boolean => booted !== good

/** A tainted slot does not count, because it is the one to be replaced. */
export const holds = ({ slots }: BootState, slot: SlotName, image: Digest): boolean =>
  slots[slot]?.image === image && slots[slot].marks.length === 0

/** What the replacement machine must know after a start. */
export function reportOf({ trial }: BootState): SwitchReport | null {
  if (trial === null) return null
  const { token, stage, failure } = trial
  if (failure !== undefined) return { token, state: 'failed', ...failure }
  if (stage === 'committed') return { token, state: 'committed' }
  return stage === 'started' ? { token, state: 'on-trial' } : null
}

import * as z from 'zod'
import { type Digest, fields, openObject } from '../../../protocol/index.ts'
import type { SwitchReport } from '../../replacement/index.ts'
import { taintSchema } from '../drift/index.ts'

const slotName = z.enum(['a', 'b'])
export type SlotName = z.infer<typeof slotName>

/** The content of a root partition. Null while the partition is empty or being written. */
const contentSchema = openObject({
  image: fields.digest,
  /** When this partition was last committed as the default to boot. */
  since: fields.time.optional(),
  marks: z.array(taintSchema),
}).nullable()

const trialSchema = openObject({
  slot: slotName,
  /** Identifies the permit that lets the host go down for this trial boot. */
  token: z.number(),
  /** `arming` and `committing` are stored before the boot loader is updated, `armed` and `committed` after. */
  stage: z.enum(['arming', 'armed', 'started', 'committing', 'committed', 'abandoned', 'failed']),
  /** Kernel boot ids: the boot that set up the trial, and the boot in which the trial reached `stage`. */
  armedIn: z.string(),
  reachedIn: z.string(),
  failure: z.object({ reason: z.string(), isUnproven: z.boolean() }).optional(),
})
export type Trial = z.infer<typeof trialSchema>

/** The stored boot state. The fleetd versions on both partitions read it, so new versions may only add fields. */
export const bootStateSchema = openObject({
  slots: z.object({ a: contentSchema, b: contentSchema }),
  booted: slotName,
  /** The slot that the host boots after any reset. Its partition is never overwritten. */
  good: slotName,
  trial: trialSchema.nullable(),
})
export type BootState = z.infer<typeof bootStateSchema>

export const otherSlot = (slot: SlotName): SlotName => (slot === 'a' ? 'b' : 'a')

export const isOnTrial = ({ booted, good }: BootState): boolean => booted !== good

/** Whether a slot holds an untainted copy of the image. A tainted copy must be reinstalled, so it does not count. */
export const holds = ({ slots }: BootState, slot: SlotName, image: Digest): boolean =>
  slots[slot]?.image === image && slots[slot].marks.length === 0

/** Summarizes the trial boot's outcome. The replacement state machine reads this report when fleetd starts. */
export function reportOf({ trial }: BootState): SwitchReport | null {
  if (trial === null) return null
  const { token, stage, failure } = trial
  if (failure !== undefined) return { token, state: 'failed', ...failure }
  if (stage === 'committed') return { token, state: 'committed' }
  return stage === 'started' ? { token, state: 'on-trial' } : null
}

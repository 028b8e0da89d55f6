import * as z from 'zod'
import { type Digest, fields } from '../../../../protocol/index.ts'
import type { Shell } from '../../../base/command.ts'
import type { Workload } from '../workload.ts'
import type { Fence } from './fence.ts'

/** Keeps an app's program, jobs and commands from starting. It outlasts the daemon. */
export const dataHoldSchema = z.object({
  /** For the operator, such as "its data is being restored". */
  reason: z.string(),
  /** The release that the data is meant for. Its start ends the hold. */
  until: fields.digest.optional(),
  /** The move that has stopped the app. `paths` are the FLEET_DATA of each of `apps`, and then their volumes. */
  move: z
    .object({
      id: fields.counter,
      apps: z.array(fields.label),
      from: fields.nodeId,
      to: fields.nodeId,
      paths: z.array(z.string()),
    })
    .optional(),
})
export type DataHold = z.infer<typeof dataHoldSchema>

/** Lets the daemon copy or replace an app's data while nothing writes to it. */
export interface DataControl {
  /** The current release's settings. Undefined if the app is not on this host. */
  workload(): Workload | undefined
  /** The paths outside FLEET_DATA that the app may keep data in: those of the host, and its stack's volumes. */
  volumes(): string[]
  /** The environment for a command beside the running program. Undefined if that does not run. */
  shell(): Shell | undefined
  /** Pauses all that the app runs. The signal aborts after `limitMs`, when the app goes on. */
  whilePaused<T>(limitMs: number, work: (limit: AbortSignal) => Promise<T>): Promise<T>
  /** Stops all that the app runs. Throws `conflict` while two of its releases run. */
  hold(hold: DataHold): Promise<void>
  heldFor(): DataHold | undefined
  /** Call during a hold, when other files have been put in place. */
  replaced(): Promise<void>
  readonly fence: Pick<Fence, 'isRequired' | 'allowsRun' | 'limits' | 'extend' | 'close' | 'lift'>
  /** Stops all that the app runs if its fence has closed, and starts the program if it has opened. */
  applyFence(): Promise<void>
  /** Call before a release first starts here, if its program has completed on the host that the data comes from. */
  markCompleted(image: Digest): Promise<void>
  /** Ends any hold, and starts the program. */
  release(): Promise<void>
}

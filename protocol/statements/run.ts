import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { RUN_OUTCOMES } from '../rollouts/jobs.ts'
import { jobName } from '../settings/jobs.ts'
import { text } from '../settings/text.ts'
import { digest, label, nodeId, time } from './fields.ts'
import type { StatementKind } from './statement.ts'

export const runResultSchema = z.object({
  outcome: z.enum(RUN_OUTCOMES),
  code: z.number().int().min(0).max(255).nullable(),
})

/** An order that lets one of its signers run a command once, in the given release on the given host. */
export const runOrderSchema = z.object({
  group: label,
  app: label,
  node: nodeId,
  image: digest,
  /** The program and its arguments. */
  command: z.array(text).min(1),
  /** Tells apart two orders for the same command in the same millisecond. */
  nonce: z.string().max(64),
  notAfter: time,
})
export type RunOrder = z.infer<typeof runOrderSchema>
export const RUN_ORDER: StatementKind<RunOrder> = {
  domain: 'fleetd/run/1',
  schema: runOrderSchema,
  maxBytes: LIMITS.runOrder,
  tooLarge: { subject: 'the command and its arguments', remedy: 'send large data on standard input instead' },
}

/** The same, in the release's running instance. With its own domain, no fleetd can take it for a `RUN_ORDER`. */
export const EXEC_ORDER: StatementKind<RunOrder> = { ...RUN_ORDER, domain: 'fleetd/exec/1' }

/** An order to run one of the release's jobs now. */
const jobOrderSchema = runOrderSchema.omit({ command: true }).extend({ job: jobName })
export type JobOrder = z.infer<typeof jobOrderSchema>
export const JOB_ORDER: StatementKind<JobOrder> = {
  domain: 'fleetd/run-job/1',
  schema: jobOrderSchema,
  maxBytes: LIMITS.runOrder,
}

/** What all three orders say: where the command runs, and until when it may start. */
export type CommandOrder = Omit<RunOrder, 'command'>

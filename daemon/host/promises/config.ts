import * as z from 'zod'
import { fields, LIMITS, serviceName, settings } from '../../../protocol/index.ts'

const { checkFields, commandLine, duration, longDuration } = settings

const repairSchema = z.strictObject({
  /** A shell command line. How it ends is written down; whether it helped, the check says. */
  run: commandLine,
  timeout: duration.default(60_000),
  /** Of one outage. */
  attempts: z.number().int().min(1).max(100).default(3),
  /** From the end of the first to the second; doubles each time, up to an hour. Longer than what is repaired takes to be well again. */
  backoff: duration.default(10_000),
})

/** One promise of the host. Times are milliseconds after parsing. */
const oneSchema = z
  .strictObject({
    ...checkFields,
    /** Somebody has to report in within this time: `fleetctl report`. */
    ttl: longDuration(1_000).optional(),
    /** The layer whose program keeps it. */
    layer: fields.label.optional(),
    /** Tried before anything is replaced. */
    repair: z
      .union([commandLine, repairSchema])
      .transform(given => (typeof given === 'string' ? repairSchema.parse({ run: given }) : given))
      .optional(),
    /** Where no repair has helped, the layer's slot is put in place afresh. */
    replace: z.boolean().default(false),
  })
  .refine(
    ({ http, tcp, exec, ttl }) => [http, tcp, exec, ttl].filter(kind => kind !== undefined).length === 1,
    'a promise has one of http, tcp, exec and ttl',
  )
  .refine(({ tls, http }) => tls === undefined || /^https:/i.test(http ?? ''), {
    path: ['tls'],
    message: 'tls applies only to a promise with an https:// URL',
  })
  .refine(
    ({ replace, layer }) => !replace || layer !== undefined,
    'replace needs the layer whose slot is put in place afresh',
  )

export const promisesSchema = z
  .record(serviceName, oneSchema)
  .refine(promises => Object.keys(promises).length <= LIMITS.promises, `expected at most ${LIMITS.promises} promises`)
export type PromisesConfig = z.infer<typeof promisesSchema>

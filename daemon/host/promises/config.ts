import * as z from 'zod'
import { fields, LIMITS, serviceName, settings } from '../../../protocol/index.ts'

const { checkFields, commandLine, duration, longDuration } = settings

const repairSchema = z.strictObject({
  /** A shell command line. Its result is recorded, but only the check decides whether the repair worked. */
  run: commandLine,
  timeout: duration.default(60_000),
  /** The maximum number of repair attempts per outage. */
  attempts: z.number().int().min(1).max(100).default(3),
  /**
   * The delay after the first repair attempt. The delay doubles with each further attempt, up to an hour. It should be
   * longer than a successful repair needs to take effect.
   */
  backoff: duration.default(10_000),
})

/** The settings of one host promise. Times are milliseconds after parsing. */
const oneSchema = z
  .strictObject({
    ...checkFields,
    /** `fleetctl report` must be called at least this often. */
    ttl: longDuration(1_000).optional(),
    /** The layer whose program is responsible for this host promise. */
    layer: fields.label.optional(),
    /** A repair command, which is tried before the layer is reinstalled. */
    repair: z
      .union([commandLine, repairSchema])
      .transform(given => (typeof given === 'string' ? repairSchema.parse({ run: given }) : given))
      .optional(),
    /** Reinstall the layer's slot if no repair works. */
    replace: z.boolean().default(false),
  })
  .refine(
    ({ http, tcp, exec, ttl }) => [http, tcp, exec, ttl].filter(kind => kind !== undefined).length === 1,
    'a promise (host check) needs exactly one of http, tcp, exec and ttl',
  )
  .refine(({ tls, http }) => tls === undefined || /^https:/i.test(http ?? ''), {
    path: ['tls'],
    message: 'tls applies only to a promise (host check) with an https:// URL',
  })
  .refine(
    ({ replace, layer }) => !replace || layer !== undefined,
    '"replace" requires "layer", which names the layer to reinstall',
  )

export const promisesSchema = z
  .record(serviceName, oneSchema)
  .refine(promises => Object.keys(promises).length <= LIMITS.promises, `expected at most ${LIMITS.promises} promises`)
export type PromisesConfig = z.infer<typeof promisesSchema>

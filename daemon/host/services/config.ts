import * as z from 'zod'
import { fields, LIMITS, serviceName, settings } from '../../../protocol/index.ts'

/** One service of the host. Times are milliseconds after parsing. */
const oneSchema = z.strictObject({
  ...settings.serviceFields,
  /** The layer whose program offers it. The service inherits its health, and leaves discovery while it is replaced. */
  layer: fields.label.optional(),
})

export const servicesSchema = z
  .record(serviceName, oneSchema)
  .refine(services => Object.keys(services).length <= LIMITS.services, `expected at most ${LIMITS.services} services`)
export type ServicesConfig = z.infer<typeof servicesSchema>

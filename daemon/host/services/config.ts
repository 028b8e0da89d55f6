import * as z from 'zod'
import { fields, LIMITS, serviceName, settings } from '../../../protocol/index.ts'

/** The configuration of one service on this host. Durations are parsed into milliseconds. */
const oneSchema = z.strictObject({
  ...settings.serviceFields,
  /**
   * The layer that runs this service. The service inherits the layer's health, and gets no traffic while the layer is
   * being updated.
   */
  layer: fields.label.optional(),
})

export const servicesSchema = z
  .record(serviceName, oneSchema)
  .refine(services => Object.keys(services).length <= LIMITS.services, `expected at most ${LIMITS.services} services`)
export type ServicesConfig = z.infer<typeof servicesSchema>

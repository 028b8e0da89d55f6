import type { admissionOf as real } from '../../../daemon/host/secrets/admission.ts'

/** A planted fault, bundled in place of daemon/host/secrets/admission.ts: it believes the group that a member claims. */
export const admissionOf: typeof real =
  (_authority, { claims }) =>
  ({ body }) =>
    claims === body.group

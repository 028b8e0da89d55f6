import type { admissionOf as real } from '../../../daemon/host/secrets/admission.ts'

/** Replaces daemon/host/secrets/admission.ts with a faulty version that trusts the group that a member claims. */
export const admissionOf: typeof real =
  (_authority, { claims }) =>
  ({ body }) =>
    claims === body.group

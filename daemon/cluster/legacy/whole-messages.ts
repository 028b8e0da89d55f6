import type { MemberSnapshot } from '../../../membership/index.ts'

/** fleetd 0.1 and 0.2 read no deltas. While one is a member, notices, health reports and audit heads are gossiped whole. */
export const takeDeltas = (members: readonly Pick<MemberSnapshot, 'status' | 'features'>[]): boolean =>
  members.every(({ status, features }) => status === 'left' || features.includes('deltas'))

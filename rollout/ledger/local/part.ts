import type { NodeId, Plan, Statement } from '../../../protocol/index.ts'

/** Nobody is there who could resume what was paused for standing still. A hundred years, in milliseconds. */
const NEVER = 100 * 365 * 86_400_000

/**
 * What a plan that its nodes carry out alone (`coordination: local`) is for one of them: a plan for a group of one. It is known by the digest of the whole
 * plan, whose signatures are its own; windows, health, barriers, expiry and the way back are as they were signed.
 */
export function partOf(plan: Statement<Plan>, node: NodeId): Statement<Plan> {
  const body: Plan = {
    ...plan.body,
    ...{ coordination: 'group', strategy: 'rolling', roster: [node], maxUnavailable: 1, maxFailed: 1 },
    progressDeadline: NEVER,
  }
  return { ...plan, body }
}

import type { NodeContext } from '../../../daemon/cluster/node-context.ts'
import {
  createRollouts as createHonestly,
  type Rollouts,
  type RolloutsInit,
} from '../../../daemon/rollout/operator/rollouts.ts'

import { open, PLAN, type Plan, type Statement } from '../../../protocol/index.ts'

// Re-export the real module. The named exports below override the originals.
export * from '../../../daemon/rollout/operator/rollouts.ts'

/** The timeout for a ledger proposal, in milliseconds. */
const PATIENCE = 2_000

/**
 * Replaces daemon/rollout/operator/rollouts.ts, so that the member broadcasts any plan without validation and proposes
 * it to the voters.
 */
export function createRollouts(node: NodeContext, init: RolloutsInit): Rollouts {
  const honest = createHonestly(node, init)
  return {
    ...honest,
    async submit(bytes, signal) {
      await node.directory.spread('plan', bytes)
      try {
        const plan = open(PLAN, node.trust.demand().fleet, bytes)
        // Voters that reject the plan as unreadable send no final answer, so the proposal needs a timeout.
        const soon = AbortSignal.any([signal, AbortSignal.timeout(PATIENCE)])
        await init.ledger.propose(plan.body.group, { type: 'start', plan, now: node.now() }, soon)
      } catch {
        // The plan could not be decoded and verified, or the voters rejected it.
      }
      return honest.status(node.labels().group, signal)
    },
    acceptPlan(bytes, before) {
      try {
        return honest.acceptPlan(bytes, before)
      } catch {
        return { bytes } as Statement<Plan>
      }
    },
  }
}

import type { NodeContext } from '../../../daemon/cluster/node-context.ts'
import {
  createRollouts as createHonestly,
  type Rollouts,
  type RolloutsInit,
} from '../../../daemon/rollout/operator/rollouts.ts'

import { open, PLAN, type Plan, type Statement } from '../../../protocol/index.ts'

// What is exported here by name goes before what comes along with the rest.
export * from '../../../daemon/rollout/operator/rollouts.ts'

/** Milliseconds. */
const PATIENCE = 2_000

/**
 * Takes the place of daemon/rollout/operator/rollouts.ts in a member that sends what it is given to everybody, unread, and proposes what can be proposed of it
 * to the voters.
 */
export function createRollouts(node: NodeContext, init: RolloutsInit): Rollouts {
  const honest = createHonestly(node, init)
  return {
    ...honest,
    async submit(bytes, signal) {
      await node.directory.spread('plan', bytes)
      try {
        const plan = open(PLAN, node.trust.demand().fleet, bytes)
        // Voters that refuse to read it give no answer that ends the asking.
        const soon = AbortSignal.any([signal, AbortSignal.timeout(PATIENCE)])
        await init.ledger.propose(plan.body.group, { type: 'start', plan, now: node.now() }, soon)
      } catch {
        // Nothing that can be proposed, or nobody who takes it.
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

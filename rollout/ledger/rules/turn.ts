import type { Plan } from '../../../protocol/index.ts'
import { hasBit } from '../state/bits.ts'
import type { Permit, Refusal, RolloutState } from '../state/value.ts'
import { refuse } from './refusal.ts'
import { isBehind, soakOf, stageEnd, stagesOf } from './stages.ts'

/**
 * Returns the kind of permit that the host at `index` in the plan's roster may get in the current phase, or why it may
 * get none.
 */
export function permitKindFor(
  value: RolloutState,
  plan: Plan,
  index: number,
  failing: boolean,
): Permit['kind'] | Refusal {
  switch (value.phase) {
    case 'canary':
    case 'rolling':
      if (hasBit(value.ok, index)) return refuse('unchanged', 'the node was already updated in this rollout')
      if (hasBit(value.failed, index))
        return refuse('turn', 'the node failed in this rollout, so it gets no further update permit')
      if (failing || index < stageEnd(value, plan)) return 'replace'
      return refuse(
        'turn',
        value.phase === 'canary'
          ? 'the canary hosts must be updated before this node'
          : `wave ${value.wave + 1} of ${stagesOf(plan).length} is in progress, and this node is in a later wave`,
      )
    case 'soaking':
      return refuse('turn', `waiting for the updated hosts to stay healthy for ${soakOf(value, plan) / 1000} s`)
    case 'reversing':
      return hasBit(value.ok, index) ? 'revert' : refuse('unchanged', 'the node has nothing to roll back')
    case 'paused':
      return refuse('phase', 'the rollout is paused')
    default:
      if (isBehind(value, plan, index)) return value.phase === 'done' ? 'replace' : 'revert'
      return refuse('phase', `cannot grant an update permit: generation ${value.generation} is ${value.phase}`)
  }
}

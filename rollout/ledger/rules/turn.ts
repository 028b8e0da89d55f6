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
  app: RolloutState,
  plan: Plan,
  index: number,
  failing: boolean,
): Permit['kind'] | Refusal {
  switch (app.phase) {
    case 'canary':
    case 'rolling':
      if (hasBit(app.ok, index)) return refuse('unchanged', 'the node was already updated in this rollout')
      if (hasBit(app.failed, index))
        return refuse('turn', 'the node failed in this rollout, so it gets no further update permit')
      if (failing || index < stageEnd(app, plan)) return 'replace'
      return refuse(
        'turn',
        app.phase === 'canary'
          ? 'the canary hosts must be updated before this node'
          : `wave ${app.wave + 1} of ${stagesOf(plan).length} is in progress, and this node is in a later wave`,
      )
    case 'soaking':
      return refuse('turn', `waiting for the updated hosts to stay healthy for ${soakOf(app, plan) / 1000} s`)
    case 'reversing':
      return hasBit(app.ok, index) ? 'revert' : refuse('unchanged', 'the node has nothing to roll back')
    case 'paused':
      return refuse('phase', 'the rollout is paused')
    default:
      if (isBehind(app, plan, index)) return app.phase === 'done' ? 'replace' : 'revert'
      return refuse('phase', `cannot grant an update permit: generation ${app.generation} is ${app.phase}`)
  }
}

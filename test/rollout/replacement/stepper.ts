import { seededRandom } from '../../../protocol/index.ts'
import { APP, createReplacement, IN_PLACE, type Intent, type ReplacementInput } from '../../../rollout/index.ts'
import { image, knownPlans, later, NODES } from '../ledger/fixtures.ts'
import { labels } from '../ledger/formats.ts'
import type { Group } from '../ledger/group.ts'

/**
 * Creates the replacement state machine for the first node, which runs v1. `step` applies an input and returns the
 * types of the resulting effects, except status updates and timers.
 */
export function stepper(removable = true, intent: Intent | null = null) {
  const machine = createReplacement({
    node: NODES[0]!,
    layer: 'app',
    current: image('v1'),
    intent,
    strategy: removable ? APP : IN_PLACE,
    random: seededRandom(1),
  })
  const step = (input: ReplacementInput, ms = 0): string[] =>
    machine
      .step(later(ms), input)
      .map(({ type }) => type)
      .filter(type => type !== 'state' && type !== 'wakeAt')
  const observe = ({ value }: Group, ms = 0): string[] =>
    step({ type: 'ledger', value, plans: knownPlans, host: labels }, ms)
  return { machine, step, observe }
}

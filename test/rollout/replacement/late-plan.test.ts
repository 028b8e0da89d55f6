import { expect, test } from 'vitest'
import { seededRandom } from '../../../protocol/index.ts'
import { createReplacement } from '../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../ledger/fixtures.ts'
import { group } from '../ledger/group.ts'

test('a host that already runs the image reports that if the plan arrives after the ledger value', () => {
  const { value } = group().roll('v1').start('v1')
  const init = { node: NODES[0]!, layer: 'app', current: image('v1'), intent: null, random: seededRandom(1) }
  const machine = createReplacement(init)
  let hasArrived = false
  const plans: typeof knownPlans = id => (hasArrived ? knownPlans(id) : undefined)
  machine.step(NOW, { type: 'health', health: 'passing', reason: '' })
  machine.step(NOW, { type: 'ledger', value, plans })
  hasArrived = true
  // The daemon sends this input for a new plan, before it sends the ledger value again.
  expect(machine.step(NOW, { type: 'reinstall', reinstall: null })).toContainEqual(
    expect.objectContaining({ type: 'already' }),
  )
})

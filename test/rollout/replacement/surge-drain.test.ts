import { expect, test } from 'vitest'
import { seededRandom } from '../../../protocol/index.ts'
import { createReplacement, type ReplacementInput, SURGE } from '../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../ledger/fixtures.ts'
import { grant, group } from '../ledger/group.ts'

test.each([
  ['passing', true],
  ['failing', false],
] as const)('a host drains only if the instance that replaces it is still healthy (health: %s)', (health, drains) => {
  const node = NODES[0]!
  const { value } = group().roll('v1').start('v2', { strategy: 'surge' }).act(grant(node))
  const [from, to] = [image('v1'), image('v2')]
  const intent = {
    act: 'replace',
    kind: 'replace',
    plan: value.plan!,
    token: value.nextToken - 1,
    from,
    to,
    minHealthy: 0,
    deadline: 60_000,
    failure: null,
  } as const
  const machine = createReplacement({
    node,
    layer: 'app',
    strategy: SURGE,
    current: from,
    intent,
    random: seededRandom(1),
  })
  const read: ReplacementInput = { type: 'reread', asked: NOW, value }
  const inputs: ReplacementInput[] = [
    { type: 'ledger', value, plans: knownPlans },
    read,
    read,
    { type: 'flipped', image: to },
    { type: 'health', health: 'passing', reason: '' },
    { type: 'confirmed', enough: true, reason: '' },
    { type: 'health', health, reason: '' },
  ]
  for (const input of inputs) machine.step(NOW, input)
  expect(machine.view().stage).toBe('handing-over')
  expect(machine.step(NOW, read).some(({ type }) => type === 'drain')).toBe(drains)
})

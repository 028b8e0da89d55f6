import { expect, test } from 'vitest'
import { type NodeId, seededRandom } from '../../../protocol/index.ts'
import { createProposer, genesis, type ProposerEffect } from '../../../rollout/index.ts'
import { NODES, NOW } from './fixtures.ts'

const [a, b, dead] = NODES as [NodeId, NodeId, NodeId]

test('a read settles the value after one timeout when the live voters disagree and another is dead', () => {
  const value = genesis('web', [a, b, dead])
  const proposer = createProposer({
    ...{ self: a, first: value, round: 0, action: null },
    ...{ plan: () => undefined, random: seededRandom(1) },
  })
  const wake = (effects: ProposerEffect[]) =>
    proposer.step(effects.find(effect => effect.type === 'wakeAt')!.at, { type: 'wake' })
  const asked = proposer.step(NOW, { type: 'begin' })
  const { serial } = asked.find(effect => effect.type === 'ask')!
  for (const [round, from] of [a, b].entries())
    proposer.step(NOW, { type: 'reply', from, serial, reply: { type: 'state', ballot: { round, node: a }, value } })
  expect(wake(wake(asked))[0]).toMatchObject({ type: 'ask', request: { type: 'prepare' } })
})

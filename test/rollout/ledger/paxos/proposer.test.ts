import { expect, test } from 'vitest'
import { type NodeId, seededRandom } from '../../../../protocol/index.ts'
import {
  createLedgerClient,
  createProposer,
  genesis,
  KnownEpoch,
  type ProposerEffect,
  vote,
} from '../../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../fixtures.ts'
import { grant, group } from '../group.ts'

const [a, b, dead] = NODES as [NodeId, NodeId, NodeId]

test('a read falls back to a Paxos prepare after one timeout if two voters disagree and the third is dead', () => {
  const value = genesis('web', [a, b, dead])
  const proposer = createProposer({
    self: a,
    first: value,
    round: 0,
    action: null,
    plan: () => undefined,
    random: seededRandom(1),
  })
  const wake = (effects: ProposerEffect[]) =>
    proposer.step(effects.find(effect => effect.type === 'wakeAt')!.at, { type: 'wake' })
  const asked = proposer.step(NOW, { type: 'begin' })
  const { serial } = asked.find(effect => effect.type === 'ask')!
  for (const [round, from] of [a, b].entries())
    proposer.step(NOW, { type: 'reply', from, serial, reply: { type: 'state', ballot: { round, node: a }, value } })
  expect(wake(wake(asked))[0]).toMatchObject({ type: 'ask', request: { type: 'prepare' } })
})

/** Proposes an action to real voters with a legacy-format ledger, while the canary for v2 holds its permit. */
async function duringCanary(action, reversible = true) {
  const first = group('legacy').roll('v1').start('v2', { canary: 1, reversible }).act(grant(a)).value
  const ballot = { round: 0, node: a }
  const states = new Map(first.voters.map(node => [node, { first, value: first, promised: ballot, accepted: ballot }]))
  const context = { plan: knownPlans, planRejection: () => undefined, recovered: () => undefined, now: () => NOW }
  const client = createLedgerClient({
    self: b,
    epoch: new KnownEpoch(first),
    plan: knownPlans,
    mayWrite: () => true,
    random: seededRandom(1),
    now: () => NOW,
    known: () => first,
    async send(self, request) {
      const { state, reply } = vote(states.get(self), request, { ...context, self })
      states.set(self, state)
      return reply
    },
  })
  const proposal = { node: a, token: first.permits[0].token, reason: 'lost', now: NOW, ...action }
  const { type, value } = await client.propose(proposal, new AbortController().signal)
  expect({ type, permits: value.permits }).toEqual({ type: 'committed', permits: [] })
  return value
}

test.each([
  ['written off', { type: 'write-off' }],
  ['cut off', { type: 'release', outcome: 'rolledback', inconclusive: true }],
])('in a legacy ledger, the rollout ends without denylisting the image if the canary is %s', async (_, action) => {
  const ended = { denied: [], reason: expect.stringMatching(/^the canary failed: .*lost/) }
  expect(await duringCanary(action)).toMatchObject({ ...ended, phase: 'rolled-back' })
  expect(await duringCanary(action, false)).toMatchObject({ ...ended, phase: 'aborted' })
})

test('a legacy ledger denylists the image if the canary fails its health checks', async () => {
  expect(await duringCanary({ type: 'release', outcome: 'rolledback' })).toMatchObject({ denied: [image('v2')] })
})

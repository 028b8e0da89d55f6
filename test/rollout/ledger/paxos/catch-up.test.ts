import { expect, test } from 'vitest'
import type { NodeId } from '../../../../protocol/index.ts'
import { catchUp, genesis, installedIn, type VoterReply, type VoterState } from '../../../../rollout/index.ts'
import { preparePhase, readPhase } from '../../../../rollout/ledger/paxos/proposer-phases.ts'
import { NODES } from '../fixtures.ts'

const [a, b, c, d, e] = NODES.slice(0, 5).sort() as [NodeId, NodeId, NodeId, NodeId, NodeId]
const first = genesis('web', [a, b, c, d, e])
const fresh = installedIn(first, null)

const voted = (round: number, node: NodeId, version: number): VoterState => ({
  ...fresh,
  accepted: { round, node },
  promised: { round: round + 1, node },
  value: { ...first, version },
})

type Voters = Record<NodeId, VoterState>

const replies = (voters: Voters) =>
  Object.entries(voters).map(
    ([node, { accepted, promised, value }]) =>
      [node, { type: 'state', ballot: accepted, promised, value }] as [NodeId, VoterReply],
  )

function caughtUp(self: NodeId, others: Voters, state = fresh): VoterState {
  const answers = new Map(replies(others))
  const result = catchUp({ self, state, answers, hasForgotten: false, witnessed: undefined, hasWaited: true })
  return (result as Extract<typeof result, { type: 'vote' }>).state
}

function read(voters: Voters) {
  const phase = readPhase(first)
  return replies(voters)
    .map(([node, reply]) => phase.onReply(node, reply))
    .at(-1)
}

function prepared(voters: Voters) {
  const phase = preparePhase(first, { round: 9, node: a })
  return Object.entries(voters)
    .map(([node, { accepted, value }]) => phase.onReply(node as NodeId, { type: 'promised', accepted, value }))
    .at(-1)
}

test('a value that a restored voter has adopted does not count as its vote', () => {
  // b and c have accepted version 1. a, d and e have promised a higher ballot, under which e has accepted version 2.
  const others = { [b]: voted(2, b, 1), [c]: voted(2, b, 1), [d]: { ...fresh, promised: { round: 3, node: e } } }
  const restored = caughtUp(a, others)
  expect(prepared({ [a]: restored, [b]: others[b]!, [e]: voted(3, e, 2) })).toMatchObject({ value: { version: 2 } })
  expect(read({ [a]: restored, [b]: others[b]!, [c]: others[c]! })).toMatchObject({ type: 'disagreed' })
})

test('voters that have adopted the same value do not agree with each other in a read', () => {
  const others = { [d]: voted(2, d, 1) }
  const adopters = Object.fromEntries([a, b, c].map(node => [node, caughtUp(node, others)]))
  expect(read(adopters)).toMatchObject({ type: 'disagreed' })
})

test('an adopted value keeps its rank among the ballots, since the voter may have helped to commit it', () => {
  const restored = caughtUp(a, { [c]: voted(2, c, 1) })
  const against = (rival: VoterState) => prepared({ [a]: restored, [d]: rival, [e]: fresh })
  expect(against(voted(2, b, 2))).toMatchObject({ value: { version: 1 } })
  expect(against(voted(2, d, 2))).toMatchObject({ value: { version: 2 } })
})

test('a voter keeps its own vote for a value that another has adopted, and passing it on does not grow the ballot', () => {
  const own = voted(2, c, 1)
  const restored = caughtUp(a, { [c]: own })
  expect(caughtUp(c, { [a]: restored }, own)).toEqual(own)
  expect(caughtUp(b, { [a]: restored })).toEqual(caughtUp(b, { [c]: own }))
})

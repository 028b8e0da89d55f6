import { describe, expect, test } from 'vitest'
import {
  type Ballot,
  genesis,
  type LedgerAction,
  type LedgerValue,
  successor,
  type VoterContext,
  type VoterReply,
  type VoterRequest,
  type VoterState,
  vote,
} from '../../../../rollout/index.ts'
import { later, NODES, NOW, plan } from '../fixtures.ts'
import { applied, FORMAT, ledgerWith } from '../formats.ts'

const [self, other] = NODES as [(typeof NODES)[0], (typeof NODES)[0]]
const voters = NODES.slice(0, 3)
const first = ledgerWith()
const context: VoterContext = {
  self,
  plan: () => undefined,
  genesisVoters: () => voters,
  planRejection: () => undefined,
  recovered: () => undefined,
  now: () => NOW,
}
const ballot = (round: number, node = other): Ballot => ({ round, node })
const p = plan()
const start: LedgerAction = { type: 'start', plan: p, now: NOW }
/** A well-formed ledger value that exceeds the size limit. */
const huge: LedgerValue = {
  ...applied(first, start),
  permits: Array.from({ length: FORMAT === 'legacy' ? 1_000 : 3_000 }, (_, token) => ({
    token,
    node: NODES[0]!,
    zone: 'z',
    kind: 'replace' as const,
    generation: 1,
    since: NOW,
  })),
}
const accept = (
  at: Ballot,
  from: LedgerValue,
  action: LedgerAction,
  rest: Partial<Extract<VoterRequest, { type: 'accept' }>> = {},
): VoterRequest => ({
  type: 'accept',
  group: 'web',
  epoch: from.epoch,
  ballot: at,
  value: applied(from, action),
  change: { from, action },
  plan: null,
  ...rest,
})
const prepare = (at: Ballot, epoch = 1): VoterRequest => ({ type: 'prepare', group: 'web', epoch, ballot: at })

/** A voter that keeps its state between requests. */
function voter(state: VoterState | null = null): {
  ask(request: VoterRequest): VoterReply
  state(): VoterState | null
} {
  let now = state
  return {
    ask(request) {
      const result = vote(now, request, context)
      now = result.state
      return result.reply
    },
    state: () => now,
  }
}
function installed(): ReturnType<typeof voter> {
  const one = voter()
  expect(one.ask({ type: 'install', group: 'web', first })).toEqual({ type: 'installed' })
  return one
}

describe('ballots', () => {
  test('rejects a Paxos prepare request unless its ballot is the highest so far, and returns the highest', () => {
    const one = installed()
    expect(one.ask(prepare(ballot(2)))).toMatchObject({ type: 'promised', value: first })
    expect(one.ask(prepare(ballot(2)))).toEqual({ type: 'rejected', promised: ballot(2) })
    expect(one.ask(prepare(ballot(1, NODES[6])))).toEqual({ type: 'rejected', promised: ballot(2) })
    expect(one.ask(prepare(ballot(3)))).toMatchObject({ type: 'promised' })
  })

  test('breaks a tie between equal rounds by node ID', () => {
    const one = installed()
    const [low, high] = [NODES[0]!, NODES[6]!]
    expect(one.ask(prepare(ballot(1, low)))).toMatchObject({ type: 'promised' })
    expect(one.ask(prepare(ballot(1, high)))).toMatchObject({ type: 'promised' })
    expect(one.ask(accept(ballot(1, low), first, start))).toEqual({ type: 'rejected', promised: ballot(1, high) })
  })

  test('returns the accepted value in replies to later prepare and read requests', () => {
    const one = installed()
    one.ask(prepare(ballot(1)))
    expect(one.ask(accept(ballot(1), first, start))).toEqual({ type: 'accepted' })
    const value = applied(first, start)
    expect(one.ask(prepare(ballot(4)))).toEqual({ type: 'promised', accepted: ballot(1), value })
    expect(one.ask({ type: 'read', group: 'web', epoch: 1 })).toEqual({
      type: 'state',
      ballot: ballot(1),
      value,
      promised: ballot(4),
    })
  })

  test("a repeated Paxos accept request succeeds without changing the voter's state", () => {
    const one = installed()
    expect(one.ask(accept(ballot(1), first, start))).toEqual({ type: 'accepted' })
    const before = one.state()
    expect(one.ask(accept(ballot(1), first, start))).toEqual({ type: 'accepted' })
    expect(one.state()).toEqual(before)
  })
})

describe('transition validation', () => {
  test.each<[string, VoterRequest]>([
    [
      'a value that does not follow from its action',
      accept(ballot(1), first, start, { value: { ...applied(first, start), nextToken: 9 } }),
    ],
    [
      'an action that the reducer refuses',
      accept(ballot(1), first, start, {
        plan: p,
        change: {
          from: first,
          action: { type: 'grant', app: 'app', node: self, zone: 'z', unavailable: [], now: NOW },
        },
      }),
    ],
    ['a value of another group', accept(ballot(1), first, start, { value: { ...applied(first, start), group: 'db' } })],
    ['a value over the size limit', accept(ballot(1), first, start, { value: huge, change: null, plan: p })],
    ['a value of another epoch', accept(ballot(1), first, start, { value: { ...applied(first, start), epoch: 2 } })],
  ])('rejects %s', (_, request) => {
    const one = installed()
    const before = one.state()
    expect(one.ask(request)).toMatchObject({ type: 'illegal' })
    expect(one.state()).toEqual(before)
  })

  test('refuses to start a plan that fails validation, or to grant a permit under an expired plan', () => {
    const grant: LedgerAction = { type: 'grant', app: 'app', node: self, zone: 'z', unavailable: [], now: NOW }
    const strict = { ...context, planRejection: () => 'plan 1 would have too many down at once' }
    const late = { ...context, now: () => later(86_400_001) }
    const one = installed()
    const begin = accept(ballot(1), first, start)
    expect(vote(one.state(), begin, strict)).toEqual({
      state: one.state(),
      reply: { type: 'illegal', reason: 'plan 1 would have too many down at once' },
    })
    const forward = accept(ballot(2), applied(first, start), grant, { plan: p })
    expect(vote(one.state(), forward, late).reply).toMatchObject({
      type: 'illegal',
      reason: expect.stringContaining("this voter's clock"),
    })
    // An accept request with `change: null` only rewrites an existing value. The voter then skips plan validation,
    // because other voters may already have accepted that value under an earlier policy.
    const again = { ...begin, change: null, plan: p } as VoterRequest
    expect(vote(one.state(), again, strict).reply).toEqual({ type: 'accepted' })
  })

  test('replies "need-plan" to a Paxos accept request for an unknown plan', () => {
    const one = installed()
    const grant: LedgerAction = { type: 'grant', app: 'app', node: self, zone: 'z', unavailable: [], now: NOW }
    const request = accept(ballot(1), applied(first, start), grant)
    expect(one.ask(request)).toEqual({ type: 'need-plan' })
    expect(one.ask({ ...request, plan: p } as VoterRequest)).toEqual({ type: 'accepted' })
    // The voter has now stored the plan.
    expect(one.ask({ ...request, ballot: ballot(2) } as VoterRequest)).toEqual({ type: 'accepted' })
  })
})

describe('epochs', () => {
  const closed = applied(applied(first, start), { type: 'reconfigure', voters: NODES.slice(0, 5) })
  const second = successor(closed)

  test('a voter that has no ledger yet answers prepare and read requests with "not-installed"', () => {
    const one = voter()
    expect(one.ask(prepare(ballot(1)))).toEqual({ type: 'not-installed' })
    expect(one.ask({ type: 'read', group: 'web', epoch: 1 })).toEqual({ type: 'not-installed' })
    expect(one.state()).toBeNull()
  })

  test('redirects requests for an old epoch to the current epoch', () => {
    const one = installed()
    expect(one.ask({ type: 'install', group: 'web', first: second })).toEqual({ type: 'installed' })
    expect(one.ask(prepare(ballot(9)))).toEqual({ type: 'moved', first: second })
    expect(one.ask({ type: 'install', group: 'web', first })).toEqual({ type: 'moved', first: second })
  })

  test('a repeated request to initialise a ledger epoch does not overwrite values accepted in between', () => {
    const one = installed()
    one.ask(accept(ballot(1), first, start))
    const before = one.state()
    expect(one.ask({ type: 'install', group: 'web', first })).toEqual({ type: 'installed' })
    expect(one.state()).toBe(before)
  })

  test('refuses to install an epoch that does not list this node as a voter', () => {
    const elsewhere = { ...second, voters: NODES.slice(1, 4) }
    expect(installed().ask({ type: 'install', group: 'web', first: elsewhere })).toMatchObject({ type: 'illegal' })
  })

  test('rejects a new epoch whose initial value exceeds the size limit', () => {
    const one = voter()
    expect(one.ask({ type: 'install', group: 'web', first: { ...huge, plan: null } })).toMatchObject({
      type: 'illegal',
      reason: expect.stringContaining(`limit of ${FORMAT === 'legacy' ? 65_536 : 245_760} bytes`),
    })
    expect(one.state()).toBeNull()
  })

  test('rejects a new ledger whose voters differ from those in the policy', () => {
    const mine = genesis('web', [self, NODES[5]!, NODES[6]!])
    const one = voter()
    expect(one.ask({ type: 'install', group: 'web', first: mine })).toMatchObject({ type: 'illegal' })
    expect(one.state()).toBeNull()
  })
})

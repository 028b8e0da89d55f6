import { expect, test } from 'vitest'
import { ERA, type Recovery, recoverySchema, seededRandom } from '../../../../protocol/index.ts'
import {
  createReplacement,
  draftRecovery,
  genesis,
  isRefusal,
  type LedgerAction,
  type LedgerValue,
  recovered,
  type VoterContext,
  type VoterRequest,
  type VoterState,
  vote,
} from '../../../../rollout/index.ts'
import { image, knownPlans, later, NODES, NOW, plan } from '../fixtures.ts'
import { applied, attempt, ledgerWith, view } from '../formats.ts'

const voters = NODES.slice(0, 3)
const p = plan({ maxUnavailable: 2, roster: NODES.slice(2, 6) })
const start: LedgerAction = { type: 'start', plan: p, now: NOW }
const grant = (at: number): LedgerAction => ({ type: 'grant', node: NODES[at]!, zone: 'z', unavailable: [], now: NOW })
const base = applied(ledgerWith(), start, grant(2))
const draft: Recovery = draftRecovery(base, {
  voters: [NODES[2]!, NODES[3]!, NODES[4]!],
  lost: [NODES[0]!, NODES[1]!],
  members: NODES.slice(0, 6).map(node => ({ node, zone: 'z' })),
  planned: 4,
  now: later(1_000),
  chance: 7,
})
const first = recovered(draft)

test('a recovery starts a new epoch and grants a permit to each surviving host', () => {
  expect(recoverySchema.parse(draft)).toEqual(draft)
  expect(view(first)).toMatchObject({
    epoch: 9 * ERA,
    version: base.version + 1,
    generation: 104,
    phase: 'aborted',
    plan: null,
  })
  expect(first.permits.map(({ node, kind }) => [node, kind])).toEqual(NODES.slice(2, 6).map(node => [node, 'recover']))
  expect(Math.min(...first.permits.map(({ token }) => token))).toBeGreaterThan(base.nextToken)
  expect(first.nextToken).toBeGreaterThan(Math.max(...first.permits.map(({ token }) => token)))
  expect(first.fenced).toEqual(NODES.slice(0, 2))
  expect(recovered(draft)).toEqual(first)
})

test('permits created by a ledger recovery count against the disruption budget until released', () => {
  const next = plan({ maxUnavailable: 2, roster: NODES.slice(2, 6), generation: first.generation + 1 })
  const step = (value: LedgerValue, action: LedgerAction) => attempt(value, action)
  const ok = (value: LedgerValue, action: LedgerAction): LedgerValue => {
    const result = step(value, action)
    if (isRefusal(result)) throw new Error(result.reason)
    return result
  }
  let value = ok(first, { type: 'start', plan: next, now: NOW })
  expect(step(value, grant(2))).toMatchObject({ refused: 'turn' })
  const giveBack = (at: number): void => {
    const { token, node } = first.permits.find(permit => permit.node === NODES[at])!
    value = ok(value, { type: 'release', node, token, outcome: 'skipped', reason: '', now: NOW })
  }
  giveBack(2)
  giveBack(3)
  expect(step(value, grant(2))).toMatchObject({ refused: 'budget' })
  giveBack(4)
  value = ok(value, grant(2))
  expect(step(value, grant(3))).toMatchObject({ refused: 'budget' })
  expect(isRefusal(attempt(first, start)) && 'an older plan does not begin').toBe('an older plan does not begin')
})

test('a host that was declared lost in a ledger recovery cannot become a voter again', () => {
  const lost: LedgerAction = { type: 'reconfigure', voters: [NODES[0]!, NODES[2]!, NODES[3]!] }
  expect(attempt(first, lost)).toMatchObject({ refused: 'fenced' })
})

const context = (self: number, known: LedgerValue | undefined): VoterContext => ({
  self: NODES[self]!,
  plan: () => undefined,
  genesisVoters: () => voters,
  planRejection: () => undefined,
  recovered: () => known,
  now: () => NOW,
})
const old: VoterState = (() => {
  const { state } = vote(null, { type: 'install', group: 'web', first: genesis('web', voters) }, context(0, undefined))
  return state!
})()
const read = (epoch: number): VoterRequest => ({ type: 'read', group: 'web', epoch })
const prepare = (epoch: number): VoterRequest => ({
  type: 'prepare',
  group: 'web',
  epoch,
  ballot: { round: 1, node: NODES[6]! },
})

test('after learning of a recovery, a former voter redirects requests for earlier epochs', () => {
  for (const request of [read(1), prepare(1)]) {
    expect(vote(old, request, context(0, undefined)).reply.type).not.toBe('moved')
    expect(vote(old, request, context(0, first)).reply).toEqual({ type: 'moved', first })
  }
  const late = vote(
    old,
    { type: 'install', group: 'web', first: { ...genesis('web', voters), epoch: 2 } },
    context(0, first),
  )
  expect(late).toEqual({ state: old, reply: { type: 'moved', first } })
})

test('a new voter starts voting as soon as it receives the ledger recovery that appoints it', () => {
  const { state, reply } = vote(null, prepare(first.epoch), context(3, first))
  expect(reply).toMatchObject({ type: 'promised', value: first })
  expect(state).toMatchObject({ first, value: first, promised: { round: 1 } })
  expect(vote(old, read(1), context(2, first)).reply).toEqual({ type: 'moved', first })
  // Installing the same epoch again must not overwrite the voter's newer state.
  expect(vote(state, { type: 'install', group: 'web', first }, context(3, first))).toEqual({
    state,
    reply: { type: 'installed' },
  })
})

test('a voter refuses a recovered ledger unless an operator has signed the recovery', () => {
  const install: VoterRequest = { type: 'install', group: 'web', first }
  const after: VoterRequest = { type: 'install', group: 'web', first: { ...first, epoch: first.epoch + 1 } }
  expect(vote(null, install, context(3, undefined))).toMatchObject({ state: null, reply: { type: 'illegal' } })
  expect(vote(null, after, context(3, undefined))).toMatchObject({ state: null, reply: { type: 'illegal' } })
  expect(vote(null, after, context(3, first)).reply).toEqual({ type: 'installed' })
  // A recovery with a higher epoch supersedes the first recovery and the epochs derived from it.
  const higher = recovered({ ...draft, epoch: draft.epoch + 100 })
  expect(vote(null, after, context(5, higher)).reply).toEqual({ type: 'moved', first: higher })
})

test('a node that got its permit from a ledger recovery releases the permit without updating', () => {
  const next = plan({ roster: NODES.slice(2, 6), generation: first.generation + 1 })
  const machine = createReplacement({
    node: NODES[3]!,
    layer: 'app',
    current: image('v1'),
    intent: null,
    random: seededRandom(1),
  })
  const started = attempt(first, { type: 'start', plan: next, now: NOW })
  if (isRefusal(started)) throw new Error(started.reason)
  machine.step(NOW, { type: 'ledger', value: started, plans: knownPlans })
  machine.step(NOW, { type: 'staged', image: image('v2') })
  machine.step(NOW, { type: 'ready', answer: 'ok', reason: '' })
  expect(machine.view().stage).toBe('asking')
  const permit = first.permits.find(({ node }) => node === NODES[3])!
  machine.step(NOW, { type: 'granted', permit })
  expect(machine.view()).toMatchObject({ stage: 'releasing', token: permit.token })
  expect(machine.step(NOW, { type: 'intent-persisted' })).toContainEqual(
    expect.objectContaining({ type: 'release', token: permit.token, outcome: 'skipped' }),
  )
})

test('an already drained host can turn the permit that it got from a ledger recovery into a drain permit', () => {
  const [held] = first.permits as [(typeof first.permits)[number]]
  const asked = { type: 'grant', node: held.node, zone: 'z', unavailable: [], drain: true, now: NOW } as const
  expect(attempt(first, asked), 'it may only now be asked to').toMatchObject({ refused: 'turn' })
  const { permits } = applied(first, { ...asked, renew: true })
  expect(permits.toSorted((a, b) => a.token - b.token)).toMatchObject(
    first.permits.map(each => (each === held ? { ...held, kind: 'drain' } : each)),
  )
})

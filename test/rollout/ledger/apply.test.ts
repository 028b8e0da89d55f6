import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import type { NodeId, Plan, Statement } from '../../../protocol/index.ts'
import { hasBit, isRefusal, type LedgerAction, type LedgerValue, successor } from '../../../rollout/index.ts'
import { image, later, NODES, NOW, plan } from './fixtures.ts'
import { applied, attempt, FORMAT, ledgerWith, refused, view, withRollout } from './formats.ts'
import { invariants } from './invariants.ts'

const [a, b, c] = NODES as [NodeId, NodeId, NodeId]
const first = ledgerWith()

const start = (of: Statement<Plan>): LedgerAction => ({ type: 'start', plan: of, now: NOW })
const grant = (node = a, down: readonly NodeId[] = []): LedgerAction => ({
  type: 'grant',
  node,
  zone: 'z',
  unavailable: down.map(other => ({ node: other, zone: 'z' })),
  now: NOW,
})
const release = (node: NodeId, token: number, outcome: 'ok' | 'rolledback' | 'skipped' = 'ok'): LedgerAction => ({
  type: 'release',
  node,
  token,
  outcome,
  reason: 'because',
  now: NOW,
})
const order = (type: 'pause' | 'resume' | 'promote' | 'abort' | 'undo' | 'stall'): LedgerAction => ({
  type,
  reason: 'because',
  now: NOW,
})
const writeOff = (node: NodeId): LedgerAction => ({ type: 'write-off', node, reason: 'it burnt down', now: NOW })

describe('a restart of a host', () => {
  const reboot = (node: NodeId, holder = 'zincati', down: readonly NodeId[] = []): LedgerAction =>
    ({
      ...grant(node, down),
      reboot: holder,
    }) as LedgerAction
  const over = plan({ roster: [a], maxUnavailable: 2 })
  const done = (of = over): LedgerValue => applied(first, start(of), grant(a), release(a, 1))

  test('has a budget of one before the first plan, and after one that took all at once; else that of the last plan', () => {
    const fresh = attempt(first, reboot(a)) as LedgerValue
    expect(attempt(fresh, reboot(b))).toMatchObject({ refused: 'budget' })
    const two = applied(done(), reboot(b), reboot(c))
    expect(refused(two, reboot(NODES[6]!))).toBe('budget')
    expect(refused(done(), reboot(b, 'x', [a, c]))).toBe('budget')
    const all = plan({ roster: [a], maxUnavailable: 5, strategy: 'at-once' })
    expect(refused(applied(done(all), reboot(b)), reboot(c))).toBe('budget')
  })

  test('is nobody else’s permit: neither another client nor a layer of the host acts on it, and giving it back says nothing of an image', () => {
    const value = applied(done(), reboot(a))
    expect(refused(value, reboot(a))).toBe('unchanged')
    expect(refused(value, reboot(a, 'another'))).toBe('turn')
    expect(refused(value, { ...grant(a), renew: true } as LedgerAction)).toBe('turn')
    const back = applied(value, release(a, value.nextToken - 1))
    expect([back.permits, view(back).ok, view(back).phase]).toEqual([[], view(done()).ok, 'done'])
  })

  test('waits for a generation that is under way, and a generation for a restart', () => {
    const p = plan({ maxUnavailable: 1 })
    expect(refused(applied(first, start(p)), reboot(a))).toBe('phase')
    const value = applied(attempt(first, reboot(a)) as LedgerValue, start(p))
    expect(refused(value, grant(b))).toBe('budget')
    expect(refused(applied(value, release(a, 1)), grant(b))).toBe('allowed')
  })
})

test('a canary that is written off under its permit has failed; whoever comes later in the roster is passed over', () => {
  const roster = [a, b, c]
  const ran = ledgerWith({ app: image('v1') })
  const canary = plan({ roster, canary: 1, previous: image('v1'), maxFailed: 2 })
  const lost = applied(ran, start(canary), grant(a), writeOff(a))
  // The old format's reducer is frozen.
  const denied = FORMAT === 'legacy' ? [image('v2')] : []
  expect(view(lost)).toMatchObject({ phase: 'rolled-back', denied, targets: { app: image('v1') } })
  expect(view(applied(ran, start(canary), writeOff(a))).phase).toBe('rolling')
  const rolling = applied(ran, start(canary), grant(a), release(a, 1), grant(b), writeOff(b))
  expect(view(rolling)).toMatchObject({ phase: 'rolling', denied: [] })
})

describe('a drain of a host', () => {
  const drain = (node: NodeId, down: readonly NodeId[] = []): LedgerAction =>
    ({ ...grant(node, down), drain: true }) as LedgerAction
  const roster = [a, b, c]
  const p = plan({ roster, maxUnavailable: 2, previous: image('v1') })
  const began = applied(ledgerWith({ app: image('v1') }), start(p))

  test('needs no generation to be over, and counts against the budget like all that is voluntary', () => {
    const value = applied(began, drain(c))
    expect(value.permits).toMatchObject([{ node: c, kind: 'drain' }])
    expect(refused(value, drain(c))).toBe('unchanged')
    expect(refused(value, grant(c))).toBe('turn')
    expect(refused(applied(value, grant(a)), grant(b))).toBe('budget')
    expect(refused(applied(value, drain(a)), drain(b))).toBe('budget')
  })

  test('is passed over by a rollout, which the host follows when it is back', () => {
    const done = applied(began, drain(c), grant(a), release(a, 2), grant(b), release(b, 3))
    expect(view(done).phase).toBe('done')
    expect(refused(done, grant(c))).toBe('turn')
    const back = applied(done, release(c, 1))
    expect(applied(back, grant(c)).permits).toMatchObject([{ node: c, kind: 'replace' }])
    const followed = applied(back, grant(c), release(c, 4))
    expect([view(followed).phase, hasBit(view(followed).ok, 2)]).toEqual(['done', true])
    expect(refused(followed, grant(c))).toBe('phase')
  })

  test('is passed over on the way back too, and goes back later', () => {
    const done = applied(began, grant(a), release(a, 1), grant(b), release(b, 2), grant(c), release(c, 3))
    const undone = applied(done, drain(c), order('undo'), grant(a), release(a, 5), grant(b), release(b, 6))
    expect(view(undone).phase).toBe('rolled-back')
    const back = applied(undone, release(c, 4), grant(c))
    expect(back.permits).toMatchObject([{ node: c, kind: 'revert' }])
    expect(hasBit(view(applied(back, release(c, 7))).ok, 2)).toBe(false)
  })

  test('is waited for by a canary, and by a rollout that nobody has gone in', () => {
    const alone = plan({ roster: [c], maxUnavailable: 1 })
    expect(view(applied(first, start(alone), drain(c))).phase).toBe('rolling')
    const canary = plan({ roster: [c, a], strategy: 'canary', canary: 1, maxUnavailable: 2 })
    expect(view(applied(first, start(canary), drain(c))).phase).toBe('canary')
  })

  test('says nothing of the image: a drained host that is not well is no failure', () => {
    const value = applied(began, grant(a), release(a, 1), drain(a))
    const unwell: LedgerAction = { type: 'unwell', node: a, generation: 1, reason: 'stopped', now: NOW }
    expect(refused(value, unwell)).toBe('turn')
    expect(refused(applied(value, release(a, 2)), unwell)).toBe('allowed')
  })

  test('who follows late may not when too many have failed', () => {
    const strict = plan({ roster, maxUnavailable: 2, maxFailed: 1, previous: image('v1') })
    const begun = applied(ledgerWith({ app: image('v1') }), start(strict))
    const one = applied(begun, drain(c), grant(a), release(a, 2), grant(b), release(b, 3), release(c, 1))
    const failed = applied(one, grant(c), release(c, 4, 'rolledback'))
    expect([view(failed).phase, refused(failed, grant(c))]).toEqual(['done', 'phase'])
  })
})

describe('start', () => {
  test('a plan begins with everybody still to do', () => {
    const p = plan()
    const value = applied(first, start(p))
    expect(view(value)).toMatchObject({ phase: 'rolling', generation: 1, plan: p.id, permits: [], nextToken: 1 })
    expect(NODES.slice(0, 5).some((_, index) => hasBit(view(value).ok, index))).toBe(false)
  })

  test('the same plan again changes nothing, another one while it runs is a conflict', () => {
    const p = plan()
    const value = applied(first, start(p))
    expect(refused(value, start(p))).toBe('unchanged')
    expect(refused(value, start(plan({ generation: 2 })))).toBe('conflict')
  })

  test('a replayed plan of an older generation is stale, even when nothing runs', () => {
    const p = plan({ generation: 5 })
    const over = applied(first, start(p), order('abort'))
    expect(refused(over, start(plan({ generation: 4 })))).toBe('stale')
    expect(refused(over, start(plan({ generation: 5, reason: 'another' })))).toBe('stale')
  })

  test('an image that failed here needs force', () => {
    const bad = plan({ previous: image('v1') })
    const ran = ledgerWith({ app: image('v1') })
    const value = applied(ran, start(bad), grant(a), release(a, 1, 'rolledback'))
    expect(view(value)).toMatchObject({ phase: 'rolled-back', denied: [image('v2')] })
    expect(refused(value, start(plan({ generation: 2, previous: image('v1') })))).toBe('denied')
    expect(refused(value, start(plan({ generation: 2, previous: image('v1'), force: true })))).toBe('allowed')
  })

  test('a plan drafted when the layer ran another image is a conflict', () => {
    expect(refused(first, start(plan({ previous: image('v0') })))).toBe('conflict')
    expect(refused(first, start(plan({ group: 'db' })))).toBe('conflict')
  })
})

describe('renew', () => {
  const p = plan()
  const renew = (node = a): LedgerAction =>
    ({ ...grant(node), ...(FORMAT === 'legacy' ? { renew: true } : { converge: 'app' }) }) as LedgerAction
  const done = NODES.slice(0, 5).reduce(
    (value, node) => applied(value, { type: 'already', node, generation: 1, image: image('v2'), now: NOW }),
    applied(first, start(p)),
  )

  test('a marked node gets a permit when no generation is under way, within the budget', () => {
    expect(view(done).phase).toBe('done')
    expect(refused(done, grant(a))).toBe('phase')
    const value = applied(done, renew(a), renew(b))
    expect(value.permits.map(({ kind }) => kind)).toEqual(['renew', 'renew'])
    expect(refused(value, renew(c))).toBe('budget')
    expect(invariants(value)).toEqual([])
  })

  test('whatever comes of it, the generation stays what it was', () => {
    for (const outcome of ['ok', 'rolledback', 'skipped'] as const) {
      const value = applied(done, renew(a), release(a, 1, outcome))
      expect({ ...value, version: 0, nextToken: 0 }).toEqual({ ...done, version: 0, nextToken: 0, progressAt: NOW })
    }
  })

  test('a plan may begin meanwhile, and is not done before the permit is back', () => {
    const next = plan({ generation: 2, previous: p.body.image, image: image('v9') })
    let value = applied(applied(done, renew(a)), start(next))
    for (const node of NODES.slice(1, 5))
      value = applied(value, { type: 'already', node, generation: 2, image: image('v9'), now: NOW })
    expect(view(value).phase).toBe('rolling')
    value = applied(value, release(a, 1), {
      type: 'already',
      node: a,
      generation: 2,
      image: image('v9'),
      now: NOW,
    })
    expect(view(value).phase).toBe('done')
  })
})

describe('grant', () => {
  const p = plan()
  const rolling = applied(first, start(p))

  test('tokens are handed out once each, up to the budget', () => {
    const value = applied(rolling, grant(a), grant(b))
    expect(value.permits.map(permit => [permit.node, permit.token, permit.kind])).toEqual([
      [a, 1, 'replace'],
      [b, 2, 'replace'],
    ])
    expect(refused(value, grant(c))).toBe('budget')
    expect(refused(value, grant(a))).toBe('unchanged')
    const freed = applied(value, release(a, 1), grant(c))
    expect(freed.permits.map(permit => permit.token)).toEqual([2, 3])
  })

  test('members that are down anyway count, whether the plan names them or not, but nobody twice and nobody who was written off', () => {
    expect(refused(rolling, grant(a, [b, c]))).toBe('budget')
    expect(refused(rolling, grant(a, [b]))).toBe('allowed')
    expect(refused(rolling, grant(a, [a, a, NODES[6]!]))).toBe('allowed')
    expect(refused(rolling, grant(a, [NODES[5]!, NODES[6]!]))).toBe('budget')
    expect(refused(applied(rolling, writeOff(NODES[5]!)), grant(a, [NODES[5]!, NODES[6]!]))).toBe('allowed')
    const held = applied(rolling, grant(a))
    expect(refused(held, grant(b, [a]))).toBe('allowed')
  })

  test('a permit of an aborted generation still counts', () => {
    const aborted = applied(rolling, grant(a), grant(b), order('abort'))
    const next = plan({ generation: 2, maxUnavailable: 2 })
    const again = applied(aborted, start(next))
    expect(refused(again, grant(c))).toBe('budget')
    expect(refused(applied(again, release(a, 1)), grant(c))).toBe('allowed')
  })

  test('canaries go first, and nobody else until all of them are done', () => {
    const q = plan({ canary: 1 })
    const value = applied(first, start(q))
    expect(view(value).phase).toBe('canary')
    expect(refused(value, grant(b))).toBe('turn')
    const done = applied(value, grant(a), release(a, 1))
    expect(view(done).phase).toBe('rolling')
    expect(refused(done, grant(b))).toBe('allowed')
    expect(view(applied(value, order('promote'))).phase).toBe('rolling')
  })

  test('nothing is granted while paused, outside of the roster, to a written-off node or for what is done', () => {
    expect(refused(applied(rolling, order('pause')), grant(a))).toBe('phase')
    expect(refused(rolling, grant(NODES[6]))).toBe('not-in-roster')
    expect(refused(applied(rolling, writeOff(a)), grant(a))).toBe('fenced')
    expect(refused(applied(rolling, grant(a), release(a, 1)), grant(a))).toBe('unchanged')
    expect(refused(first, grant(a))).toBe('phase')
  })
})

describe('release', () => {
  const p = plan({ previous: image('v1'), maxFailed: 2 })
  const ran = ledgerWith({ app: image('v1') })
  const rolling = applied(ran, start(p))

  test('a permit is given back once, by its holder', () => {
    const value = applied(rolling, grant(a))
    expect(refused(value, release(b, 1))).toBe('stale')
    expect(refused(value, release(a, 2))).toBe('stale')
    expect(refused(applied(value, release(a, 1)), release(a, 1))).toBe('stale')
  })

  test('the last one to be done ends the rollout and makes the image the target', () => {
    const small = plan({ roster: [a, b] })
    const value = applied(first, start(small), grant(a), grant(b), release(a, 1), release(b, 2))
    expect(view(value)).toMatchObject({ phase: 'done', targets: { app: image('v2') } })
  })

  test('failures up to the limit are borne, one more takes all others back', () => {
    const one = applied(rolling, grant(a), release(a, 1, 'rolledback'))
    expect(view(one).phase).toBe('rolling')
    expect(refused(one, grant(a))).toBe('turn')
    const two = applied(one, grant(c), release(c, 2), grant(b), release(b, 3, 'rolledback'))
    expect(view(two)).toMatchObject({ phase: 'reversing', denied: [image('v2')] })
    const back = applied(two, grant(c), release(c, 4))
    expect(view(back)).toMatchObject({ phase: 'rolled-back', targets: { app: image('v1') } })
  })

  test('a failed canary is one too many', () => {
    const q = plan({ previous: image('v1'), canary: 2, maxFailed: 5 })
    const value = applied(ran, start(q), grant(a), release(a, 1, 'rolledback'))
    expect(view(value).phase).toBe('rolled-back')
  })

  test('with nothing to go back to the rollout pauses instead', () => {
    const q = plan()
    const value = applied(first, start(q), grant(a), release(a, 1, 'rolledback'))
    expect(view(value)).toMatchObject({ phase: 'paused', resumeTo: 'rolling' })
    expect(refused(value, order('undo'))).toBe('denied')
  })

  test('past the failure limit nobody goes forward, whoever resumes or promotes: the only ways out are back and abort', () => {
    const q = plan({ canary: 1, maxFailed: 3 })
    const failed = applied(first, start(q), grant(a), release(a, 1, 'rolledback'))
    expect(view(failed)).toMatchObject({ phase: 'paused', resumeTo: 'canary' })
    for (const verb of ['resume', 'promote'] as const)
      expect(attempt(failed, order(verb))).toMatchObject({
        refused: 'denied',
        reason: expect.stringMatching(/failure limit.*abort it/),
      })
    // A value that got there all the same grants nothing.
    const forced: LedgerValue = withRollout(failed, { phase: 'rolling', wave: 1, resumeTo: null })
    expect(refused(forced, grant(b))).toBe('denied')
    expect(view(applied(failed, order('abort'))).phase).toBe('aborted')
  })

  test('one that never went down has its turn again', () => {
    const value = applied(rolling, grant(a), release(a, 1, 'skipped'))
    expect(refused(value, grant(a))).toBe('allowed')
  })
})

describe('orders', () => {
  const p = plan({ previous: image('v1') })
  const ran = ledgerWith({ app: image('v1') })
  const rolling = applied(ran, start(p))

  test('pause and resume come back to the phase before', () => {
    const paused = applied(rolling, order('pause'))
    expect(refused(paused, order('stall'))).toBe('unchanged')
    expect(view(applied(paused, order('resume')))).toMatchObject({ phase: 'rolling', resumeTo: null })
    expect(refused(rolling, order('resume'))).toBe('unchanged')
  })

  test('an order that was carried out before, or came too late, changes nothing: it says what it is for', () => {
    const meant = { generation: 1, wave: 0 }
    const meaning = (type: 'pause' | 'resume' | 'promote' | 'abort'): LedgerAction =>
      ({ ...order(type), meant }) as LedgerAction
    const aborted = applied(rolling, meaning('abort'))
    expect(view(aborted).phase).toBe('aborted')
    expect(refused(aborted, meaning('abort'))).toBe('unchanged')
    const next = plan({ previous: image('v1'), generation: 2 })
    const second = applied(aborted, start(next))
    for (const type of ['pause', 'resume', 'promote', 'abort'] as const)
      expect(refused(second, meaning(type))).toBe('stale')
    const canaries = plan({ previous: image('v1'), canary: 1, soak: 60_000 })
    const promoted = applied(applied(ran, start(canaries)), meaning('promote'))
    expect(view(promoted).wave).toBe(1)
    expect(refused(promoted, meaning('promote'))).toBe('unchanged')
  })

  test('undo goes back under the same budget, and needs a permit for each node', () => {
    const value = applied(rolling, grant(a), release(a, 1), grant(b), order('undo'))
    expect(view(value).phase).toBe('reversing')
    expect(refused(value, grant(c))).toBe('unchanged')
    const back = applied(value, grant(a))
    expect(back.permits.at(-1)).toMatchObject({ node: a, kind: 'revert' })
    expect(view(applied(back, release(b, 2, 'skipped'), release(a, 3))).phase).toBe('rolled-back')
  })

  test('a generation that is done can be undone', () => {
    const small = plan({ previous: image('v1'), roster: [a] })
    const done = applied(ran, start(small), grant(a), release(a, 1))
    const undone = applied(done, order('undo'), grant(a), release(a, 2))
    expect(view(undone)).toMatchObject({ phase: 'rolled-back', targets: { app: image('v1') } })
    expect(refused(undone, order('undo'))).toBe('unchanged')
  })

  test('a written-off node frees its permit, is fenced, and is waited for no more', () => {
    const small = plan({ roster: [a, b] })
    const value = applied(first, start(small), grant(a), grant(b), release(b, 2), writeOff(a))
    expect(view(value)).toMatchObject({ phase: 'done', permits: [], fenced: [a] })
    expect(refused(value, writeOff(a))).toBe('unchanged')
    expect(refused(value, release(a, 1))).toBe('stale')
  })

  test('a node that runs the image already says so without a permit', () => {
    const value = applied(rolling, { type: 'already', node: a, generation: 1, image: image('v2'), now: NOW })
    expect(hasBit(view(value).ok, 0)).toBe(true)
    expect(refused(value, { type: 'already', node: a, generation: 1, image: image('v2'), now: NOW })).toBe('unchanged')
    expect(
      refused(applied(rolling, grant(a)), {
        type: 'already',
        node: a,
        generation: 1,
        image: image('v2'),
        now: NOW,
      }),
    ).toBe('unchanged')
  })

  test('what came back while it was paused counts when it resumes: nothing else would end it', () => {
    const q = plan({ roster: [a], previous: image('v1') })
    const paused = applied(ran, start(q), grant(a), order('pause'), release(a, 1))
    expect(view(paused).phase).toBe('paused')
    expect(view(applied(paused, order('resume'))).phase).toBe('done')
  })

  test('who was written off is not waited for by later plans either, not even as their only canary', () => {
    const fenced = applied(rolling, writeOff(a), order('abort'))
    const q = plan({ generation: p.body.generation + 1, previous: image('v1'), roster: [a, b], canary: 1 })
    const begun = applied(fenced, start(q))
    expect(view(begun)).toMatchObject({ phase: 'rolling', wave: 1 })
    expect(view(applied(begun, grant(b), release(b, begun.nextToken))).phase).toBe('done')
    const none = plan({ generation: p.body.generation + 1, previous: image('v1'), roster: [a] })
    expect(refused(fenced, start(none))).toBe('fenced')
  })

  test('that a node runs its image already counts for the generation and the direction that it was said in, and no other', () => {
    const word = (generation: number, name: string): LedgerAction => ({
      ...{ type: 'already', node: a, generation, image: image(name), now: NOW },
    })
    const went = applied(rolling, grant(a), release(a, rolling.nextToken), order('undo'))
    expect(refused(went, word(1, 'v2'))).toBe('stale')
    expect(view(applied(went, word(1, 'v1'))).ok).toEqual(new Uint8Array(1))
    expect(refused(rolling, word(7, 'v2'))).toBe('stale')
    expect(refused(rolling, word(1, 'v1'))).toBe('stale')
  })

  test('a closed ledger takes nothing more; the next epoch begins with what it held', () => {
    const closed = applied(rolling, grant(a), { type: 'reconfigure', voters: NODES.slice(0, 5) })
    for (const action of [grant(b), release(a, 1), order('pause'), start(plan({ generation: 9 }))])
      expect(refused(closed, action)).toBe('closed')
    expect(successor(closed)).toMatchObject({
      epoch: 2,
      voters: NODES.slice(0, 5),
      successors: null,
      permits: closed.permits,
      nextToken: closed.nextToken,
    })
    expect(() => successor(rolling)).toThrow(RangeError)
  })

  test.each([
    ['an even number', NODES.slice(0, 2), 'phase'],
    ['nobody', [], 'phase'],
    ['one twice', [a, a, b], 'phase'],
    ['the same', [c, b, a], 'unchanged'],
  ])('voters cannot become %s', (_, voters, reason) => {
    expect(refused({ ...first, voters: [a, b, c] }, { type: 'reconfigure', voters })).toBe(reason)
  })
})

const plans = [
  plan({ maxUnavailable: 1 }),
  plan({ generation: 2, canary: 2 }),
  plan({ generation: 3, maxFailed: 3, maxUnavailable: 3 }),
  plan({ generation: 4, previous: image('v2'), image: image('v3') }),
]
const node = fc.constantFrom(...NODES)
const anyAction: fc.Arbitrary<LedgerAction> = fc.oneof(
  { weight: 6, arbitrary: node.chain(n => fc.subarray([...NODES], { maxLength: 2 }).map(down => grant(n, down))) },
  {
    weight: 6,
    arbitrary: fc
      .tuple(node, fc.integer({ min: 1, max: 12 }), fc.constantFrom('ok' as const, 'rolledback', 'skipped'))
      .map(([n, token, outcome]) => release(n, token, outcome)),
  },
  { weight: 2, arbitrary: fc.constantFrom(...plans).map(start) },
  {
    weight: 1,
    arbitrary: node.map(
      (n): LedgerAction => ({ type: 'already', node: n, generation: 1, image: image('v2'), now: NOW }),
    ),
  },
  { weight: 1, arbitrary: fc.constantFrom('pause', 'resume', 'promote', 'abort', 'undo', 'stall' as const).map(order) },
  { weight: 1, arbitrary: node.map(writeOff) },
)

test('a rollout is paused for standing still by who sees that it does, and not by who was cut off and saw it long ago', () => {
  const of = plan()
  const begun = applied(first, start(of))
  const patience = of.body.deadline + of.body.progressDeadline
  const stall = (after: number): LedgerAction => ({ type: 'stall', reason: 'nothing has moved', now: later(after) })
  expect(refused(begun, stall(patience - 1))).toBe('unchanged')
  expect(refused(withRollout(begun, { progressAt: later(patience) }), stall(patience))).toBe('unchanged')
  expect(view(applied(begun, stall(patience))).phase).toBe('paused')
})

test('whatever is asked in whatever order: tokens and generations only grow, grants keep the budget, and values stay sound', () => {
  fc.assert(
    fc.property(fc.array(anyAction, { maxLength: 80 }), actions => {
      let value = first
      for (const action of actions) {
        const current = action.type === 'start' ? action.plan : plans.find(p => p.id === value.plan)
        const next = attempt(value, action)
        if (isRefusal(next)) continue
        expect(invariants(next)).toEqual([])
        expect(next.version).toBe(value.version + 1)
        expect(next.nextToken).toBeGreaterThanOrEqual(value.nextToken)
        expect(next.generation).toBeGreaterThanOrEqual(value.generation)
        expect(value.fenced.every(fenced => next.fenced.includes(fenced))).toBe(true)
        if (action.type === 'grant') {
          expect(next.permits.length).toBe(value.permits.length + 1)
          expect(next.permits.length).toBeLessThanOrEqual(current!.body.maxUnavailable)
          expect(next.permits.at(-1)!.token).toBe(value.nextToken)
        } else expect(next.permits.every(permit => value.permits.includes(permit))).toBe(true)
        value = next
      }
    }),
    { numRuns: 500 },
  )
})

test('the soundness check notices each kind of damage', () => {
  const p = plan()
  const value = applied(first, start(p), grant(a), grant(b))
  const [one, two] = value.permits as [LedgerValue['permits'][0], LedgerValue['permits'][0]]
  const damaged: Partial<LedgerValue>[] = [
    { nextToken: 2 },
    { permits: [one, { ...two, token: one.token }] },
    { permits: [one, { ...two, node: one.node }] },
    { fenced: [a] },
    withRollout(value, { phase: 'paused' }),
    withRollout(value, { phase: 'rolled-back' }),
  ]
  for (const damage of damaged) expect(invariants({ ...value, ...damage }), JSON.stringify(damage)).toHaveLength(1)
})

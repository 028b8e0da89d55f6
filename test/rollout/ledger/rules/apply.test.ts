import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import type { NodeId, Plan, Statement } from '../../../../protocol/index.ts'
import { hasBit, isRefusal, type LedgerAction, type LedgerValue, successor } from '../../../../rollout/index.ts'
import { image, later, NODES, NOW, plan } from '../fixtures.ts'
import { applied, attempt, FORMAT, ledgerWith, refused, view, withRollout } from '../formats.ts'
import { invariants } from '../invariants.ts'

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

describe('reboot permits', () => {
  const reboot = (node: NodeId, holder = 'zincati', down: readonly NodeId[] = []): LedgerAction =>
    ({
      ...grant(node, down),
      reboot: holder,
    }) as LedgerAction
  const over = plan({ roster: [a], maxUnavailable: 2 })
  const done = (of = over): LedgerValue => applied(first, start(of), grant(a), release(a, 1))

  test("limits concurrent reboots to the last plan's maxUnavailable, or to 1 by default", () => {
    const fresh = attempt(first, reboot(a)) as LedgerValue
    expect(attempt(fresh, reboot(b))).toMatchObject({ refused: 'budget' })
    const two = applied(done(), reboot(b), reboot(c))
    expect(refused(two, reboot(NODES[6]!))).toBe('budget')
    expect(refused(done(), reboot(b, 'x', [a, c]))).toBe('budget')
    const all = plan({ roster: [a], maxUnavailable: 5, strategy: 'at-once' })
    expect(refused(applied(done(all), reboot(b)), reboot(c))).toBe('budget')
  })

  test("refuses a second client's request for a host that already holds a reboot permit", () => {
    const value = applied(done(), reboot(a))
    expect(refused(value, reboot(a))).toBe('unchanged')
    expect(refused(value, reboot(a, 'another'))).toBe('turn')
    expect(refused(value, { ...grant(a), renew: true } as LedgerAction)).toBe('turn')
    const back = applied(value, release(a, value.nextToken - 1))
    expect([back.permits, view(back).ok, view(back).phase]).toEqual([[], view(done()).ok, 'done'])
  })

  test("a reboot waits for an active rollout, and counts against a later rollout's budget", () => {
    const p = plan({ maxUnavailable: 1 })
    expect(refused(applied(first, start(p)), reboot(a))).toBe('phase')
    const value = applied(attempt(first, reboot(a)) as LedgerValue, start(p))
    expect(refused(value, grant(b))).toBe('budget')
    expect(refused(applied(value, release(a, 1)), grant(b))).toBe('allowed')
  })
})

test('writing off a host rolls back the rollout only if the host is a canary that holds a permit', () => {
  const roster = [a, b, c]
  const ran = ledgerWith({ app: image('v1') })
  const canary = plan({ roster, canary: 1, previous: image('v1'), maxFailed: 2 })
  const lost = applied(ran, start(canary), grant(a), writeOff(a))
  // Only the legacy format deny-lists the image here, because the legacy reducer must behave as older voters do.
  const denied = FORMAT === 'legacy' ? [image('v2')] : []
  expect(view(lost)).toMatchObject({ phase: 'rolled-back', denied, targets: { app: image('v1') } })
  expect(view(applied(ran, start(canary), writeOff(a))).phase).toBe('rolling')
  const rolling = applied(ran, start(canary), grant(a), release(a, 1), grant(b), writeOff(b))
  expect(view(rolling)).toMatchObject({ phase: 'rolling', denied: [] })
})

describe('drain permits', () => {
  const drain = (node: NodeId, down: readonly NodeId[] = []): LedgerAction =>
    ({ ...grant(node, down), drain: true }) as LedgerAction
  const roster = [a, b, c]
  const p = plan({ roster, maxUnavailable: 2, previous: image('v1') })
  const began = applied(ledgerWith({ app: image('v1') }), start(p))

  test('allows a drain during a rollout and counts it against the budget', () => {
    const value = applied(began, drain(c))
    expect(value.permits).toMatchObject([{ node: c, kind: 'drain' }])
    expect(refused(value, drain(c))).toBe('unchanged')
    expect(refused(value, grant(c))).toBe('turn')
    expect(refused(applied(value, grant(a)), grant(b))).toBe('budget')
    expect(refused(applied(value, drain(a)), drain(b))).toBe('budget')
  })

  test('a rollout skips a drained host, which catches up after it is undrained', () => {
    const done = applied(began, drain(c), grant(a), release(a, 2), grant(b), release(b, 3))
    expect(view(done).phase).toBe('done')
    expect(refused(done, grant(c))).toBe('turn')
    const back = applied(done, release(c, 1))
    expect(applied(back, grant(c)).permits).toMatchObject([{ node: c, kind: 'replace' }])
    const followed = applied(back, grant(c), release(c, 4))
    expect([view(followed).phase, hasBit(view(followed).ok, 2)]).toEqual(['done', true])
    expect(refused(followed, grant(c))).toBe('phase')
  })

  test('a rollback skips a drained host, which reverts after it is undrained', () => {
    const done = applied(began, grant(a), release(a, 1), grant(b), release(b, 2), grant(c), release(c, 3))
    const undone = applied(done, drain(c), order('undo'), grant(a), release(a, 5), grant(b), release(b, 6))
    expect(view(undone).phase).toBe('rolled-back')
    const back = applied(undone, release(c, 4), grant(c))
    expect(back.permits).toMatchObject([{ node: c, kind: 'revert' }])
    expect(hasBit(view(applied(back, release(c, 7))).ok, 2)).toBe(false)
  })

  test('a rollout waits for a drained host if that host is the canary or the only host in the plan', () => {
    const alone = plan({ roster: [c], maxUnavailable: 1 })
    expect(view(applied(first, start(alone), drain(c))).phase).toBe('rolling')
    const canary = plan({ roster: [c, a], strategy: 'canary', canary: 1, maxUnavailable: 2 })
    expect(view(applied(first, start(canary), drain(c))).phase).toBe('canary')
  })

  test('does not count an unhealthy drained host as a rollout failure', () => {
    const value = applied(began, grant(a), release(a, 1), drain(a))
    const unhealthy: LedgerAction = { type: 'unwell', node: a, generation: 1, reason: 'stopped', now: NOW }
    expect(refused(value, unhealthy)).toBe('turn')
    expect(refused(applied(value, release(a, 2)), unhealthy)).toBe('allowed')
  })

  test('if a host skipped while drained later fails to update, it may not retry and the rollout stays done', () => {
    const strict = plan({ roster, maxUnavailable: 2, maxFailed: 1, previous: image('v1') })
    const begun = applied(ledgerWith({ app: image('v1') }), start(strict))
    const one = applied(begun, drain(c), grant(a), release(a, 2), grant(b), release(b, 3), release(c, 1))
    const failed = applied(one, grant(c), release(c, 4, 'rolledback'))
    expect([view(failed).phase, refused(failed, grant(c))]).toEqual(['done', 'phase'])
  })

  test.each([
    [1, 'phase'],
    [2, 'allowed'],
  ])(
    'after one failure with maxFailed %i, a host skipped while drained may update only if below the limit',
    (maxFailed, outcome) => {
      const limited = plan({ roster, maxUnavailable: 3, maxFailed, previous: image('v1') })
      const begun = applied(ledgerWith({ app: image('v1') }), start(limited))
      const done = applied(begun, drain(b), drain(c), grant(a), release(a, 3), release(b, 1), release(c, 2))
      const failed = applied(done, grant(b), release(b, 4, 'rolledback'))
      expect([view(failed).phase, refused(failed, grant(c))]).toEqual(['done', outcome])
    },
  )
})

describe('starting a rollout', () => {
  test('starts a rollout with every host pending', () => {
    const p = plan()
    const value = applied(first, start(p))
    expect(view(value)).toMatchObject({ phase: 'rolling', generation: 1, plan: p.id, permits: [], nextToken: 1 })
    expect(NODES.slice(0, 5).some((_, index) => hasBit(view(value).ok, index))).toBe(false)
  })

  test('ignores a repeated plan, and rejects a different plan during a rollout', () => {
    const p = plan()
    const value = applied(first, start(p))
    expect(refused(value, start(p))).toBe('unchanged')
    expect(refused(value, start(plan({ generation: 2 })))).toBe('conflict')
  })

  test('rejects a plan with an old generation as stale, even with no active rollout', () => {
    const p = plan({ generation: 5 })
    const over = applied(first, start(p), order('abort'))
    expect(refused(over, start(plan({ generation: 4 })))).toBe('stale')
    expect(refused(over, start(plan({ generation: 5, reason: 'another' })))).toBe('stale')
  })

  test('requires force to deploy an image that has failed in the group', () => {
    const bad = plan({ previous: image('v1') })
    const ran = ledgerWith({ app: image('v1') })
    const value = applied(ran, start(bad), grant(a), release(a, 1, 'rolledback'))
    expect(view(value)).toMatchObject({ phase: 'rolled-back', denied: [image('v2')] })
    expect(refused(value, start(plan({ generation: 2, previous: image('v1') })))).toBe('denied')
    expect(refused(value, start(plan({ generation: 2, previous: image('v1'), force: true })))).toBe('allowed')
  })

  test('reports a conflict if a plan names the wrong group or the wrong previous image', () => {
    expect(refused(first, start(plan({ previous: image('v0') })))).toBe('conflict')
    expect(refused(first, start(plan({ group: 'db' })))).toBe('conflict')
  })
})

describe('reinstall permits', () => {
  const p = plan()
  const renew = (node = a): LedgerAction =>
    ({ ...grant(node), ...(FORMAT === 'legacy' ? { renew: true } : { converge: 'app' }) }) as LedgerAction
  const done = NODES.slice(0, 5).reduce(
    (value, node) => applied(value, { type: 'already', node, generation: 1, image: image('v2'), now: NOW }),
    applied(first, start(p)),
  )

  test('grants reinstall permits within the budget when no rollout is active', () => {
    expect(view(done).phase).toBe('done')
    expect(refused(done, grant(a))).toBe('phase')
    const value = applied(done, renew(a), renew(b))
    expect(value.permits.map(({ kind }) => kind)).toEqual(['renew', 'renew'])
    expect(refused(value, renew(c))).toBe('budget')
    expect(invariants(value)).toEqual([])
  })

  test('the outcome of a reinstall does not change the rollout state', () => {
    for (const outcome of ['ok', 'rolledback', 'skipped'] as const) {
      const value = applied(done, renew(a), release(a, 1, outcome))
      expect({ ...value, version: 0, nextToken: 0 }).toEqual({ ...done, version: 0, nextToken: 0, progressAt: NOW })
    }
  })

  test('a rollout can start during a reinstall, but completes only after the reinstall ends', () => {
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

describe('granting a permit', () => {
  const p = plan()
  const rolling = applied(first, start(p))

  test('grants permits with unique tokens up to the budget', () => {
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

  test('counts each unavailable member once against the budget, unless it is written off', () => {
    expect(refused(rolling, grant(a, [b, c]))).toBe('budget')
    expect(refused(rolling, grant(a, [b]))).toBe('allowed')
    expect(refused(rolling, grant(a, [a, a, NODES[6]!]))).toBe('allowed')
    expect(refused(rolling, grant(a, [NODES[5]!, NODES[6]!]))).toBe('budget')
    expect(refused(applied(rolling, writeOff(NODES[5]!)), grant(a, [NODES[5]!, NODES[6]!]))).toBe('allowed')
    const held = applied(rolling, grant(a))
    expect(refused(held, grant(b, [a]))).toBe('allowed')
  })

  test("counts the permits of an aborted rollout against the next rollout's budget", () => {
    const aborted = applied(rolling, grant(a), grant(b), order('abort'))
    const next = plan({ generation: 2, maxUnavailable: 2 })
    const again = applied(aborted, start(next))
    expect(refused(again, grant(c))).toBe('budget')
    expect(refused(applied(again, release(a, 1)), grant(c))).toBe('allowed')
  })

  test('refuses permits to non-canary hosts until the canaries finish or the rollout is promoted', () => {
    const q = plan({ canary: 1 })
    const value = applied(first, start(q))
    expect(view(value).phase).toBe('canary')
    expect(refused(value, grant(b))).toBe('turn')
    const done = applied(value, grant(a), release(a, 1))
    expect(view(done).phase).toBe('rolling')
    expect(refused(done, grant(b))).toBe('allowed')
    expect(view(applied(value, order('promote'))).phase).toBe('rolling')
  })

  test('refuses a permit if the rollout is paused, or the node is not in the plan, written off or up to date', () => {
    expect(refused(applied(rolling, order('pause')), grant(a))).toBe('phase')
    expect(refused(rolling, grant(NODES[6]))).toBe('not-in-roster')
    expect(refused(applied(rolling, writeOff(a)), grant(a))).toBe('fenced')
    expect(refused(applied(rolling, grant(a), release(a, 1)), grant(a))).toBe('unchanged')
    expect(refused(first, grant(a))).toBe('phase')
  })
})

describe('releasing a permit', () => {
  const p = plan({ previous: image('v1'), maxFailed: 2 })
  const ran = ledgerWith({ app: image('v1') })
  const rolling = applied(ran, start(p))

  test('only the holder can release a permit, and only once', () => {
    const value = applied(rolling, grant(a))
    expect(refused(value, release(b, 1))).toBe('stale')
    expect(refused(value, release(a, 2))).toBe('stale')
    expect(refused(applied(value, release(a, 1)), release(a, 1))).toBe('stale')
  })

  test('when the last host succeeds, the rollout completes and its image becomes the desired image', () => {
    const small = plan({ roster: [a, b] })
    const value = applied(first, start(small), grant(a), grant(b), release(a, 1), release(b, 2))
    expect(view(value)).toMatchObject({ phase: 'done', targets: { app: image('v2') } })
  })

  test('a rollout continues until maxFailed hosts have failed, then rolls back', () => {
    const one = applied(rolling, grant(a), release(a, 1, 'rolledback'))
    expect(view(one).phase).toBe('rolling')
    expect(refused(one, grant(a))).toBe('turn')
    const two = applied(one, grant(c), release(c, 2), grant(b), release(b, 3, 'rolledback'))
    expect(view(two)).toMatchObject({ phase: 'reversing', denied: [image('v2')] })
    const back = applied(two, grant(c), release(c, 4))
    expect(view(back)).toMatchObject({ phase: 'rolled-back', targets: { app: image('v1') } })
  })

  test('rolls back on one failed canary regardless of maxFailed', () => {
    const q = plan({ previous: image('v1'), canary: 2, maxFailed: 5 })
    const value = applied(ran, start(q), grant(a), release(a, 1, 'rolledback'))
    expect(view(value).phase).toBe('rolled-back')
  })

  test('pauses a failed rollout if there is no previous image to roll back to', () => {
    const q = plan()
    const value = applied(first, start(q), grant(a), release(a, 1, 'rolledback'))
    expect(view(value)).toMatchObject({ phase: 'paused', resumeTo: 'rolling' })
    expect(refused(value, order('undo'))).toBe('denied')
  })

  test('once the failure limit is reached, refuses to resume, promote or grant permits, but allows an abort', () => {
    const q = plan({ canary: 1, maxFailed: 3 })
    const failed = applied(first, start(q), grant(a), release(a, 1, 'rolledback'))
    expect(view(failed)).toMatchObject({ phase: 'paused', resumeTo: 'canary' })
    for (const verb of ['resume', 'promote'] as const)
      expect(attempt(failed, order(verb))).toMatchObject({
        refused: 'denied',
        reason: expect.stringMatching(/failure limit.*abort it/),
      })
    // Even if the ledger is forced back into the rolling phase, the failure limit still blocks new permits.
    const forced: LedgerValue = withRollout(failed, { phase: 'rolling', wave: 1, resumeTo: null })
    expect(refused(forced, grant(b))).toBe('denied')
    expect(view(applied(failed, order('abort'))).phase).toBe('aborted')
  })

  test('grants a new permit to a host that released its previous permit without updating', () => {
    const value = applied(rolling, grant(a), release(a, 1, 'skipped'))
    expect(refused(value, grant(a))).toBe('allowed')
  })
})

describe('operator commands', () => {
  const p = plan({ previous: image('v1') })
  const ran = ledgerWith({ app: image('v1') })
  const rolling = applied(ran, start(p))

  test('resume restores the phase from before the pause', () => {
    const paused = applied(rolling, order('pause'))
    expect(refused(paused, order('stall'))).toBe('unchanged')
    expect(view(applied(paused, order('resume')))).toMatchObject({ phase: 'rolling', resumeTo: null })
    expect(refused(rolling, order('resume'))).toBe('unchanged')
  })

  test('ignores a repeated command, and rejects a command for an older generation', () => {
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

  test('undo reverts only the nodes that were updated, and each node needs a permit to revert', () => {
    const value = applied(rolling, grant(a), release(a, 1), grant(b), order('undo'))
    expect(view(value).phase).toBe('reversing')
    expect(refused(value, grant(c))).toBe('unchanged')
    const back = applied(value, grant(a))
    expect(back.permits.at(-1)).toMatchObject({ node: a, kind: 'revert' })
    expect(view(applied(back, release(b, 2, 'skipped'), release(a, 3))).phase).toBe('rolled-back')
  })

  test("undoing a rollout respects the plan's disruption budget", () => {
    const updated = applied(rolling, grant(a), release(a, 1), grant(b), release(b, 2), grant(c), release(c, 3))
    const full = applied(updated, order('undo'), grant(a), grant(b))
    expect(refused(full, grant(c))).toBe('budget')
    const freed = applied(full, release(a, 4))
    expect(refused(freed, grant(c))).toBe('allowed')
    expect(refused(freed, grant(c, [a]))).toBe('budget')
  })

  test('a completed rollout can be undone', () => {
    const small = plan({ previous: image('v1'), roster: [a] })
    const done = applied(ran, start(small), grant(a), release(a, 1))
    const undone = applied(done, order('undo'), grant(a), release(a, 2))
    expect(view(undone)).toMatchObject({ phase: 'rolled-back', targets: { app: image('v1') } })
    expect(refused(undone, order('undo'))).toBe('unchanged')
  })

  test('writing off a node frees its permit, rejects its late result and lets the rollout finish', () => {
    const small = plan({ roster: [a, b] })
    const value = applied(first, start(small), grant(a), grant(b), release(b, 2), writeOff(a))
    expect(view(value)).toMatchObject({ phase: 'done', permits: [], fenced: [a] })
    expect(refused(value, writeOff(a))).toBe('unchanged')
    expect(refused(value, release(a, 1))).toBe('stale')
  })

  test('records a node that already runs the image as updated, without a permit', () => {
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

  test('resuming a paused rollout completes it if the last host finished during the pause', () => {
    const q = plan({ roster: [a], previous: image('v1') })
    const paused = applied(ran, start(q), grant(a), order('pause'), release(a, 1))
    expect(view(paused).phase).toBe('paused')
    expect(view(applied(paused, order('resume'))).phase).toBe('done')
  })

  test('later rollouts skip a written-off node, even if it is their only canary', () => {
    const fenced = applied(rolling, writeOff(a), order('abort'))
    const q = plan({ generation: p.body.generation + 1, previous: image('v1'), roster: [a, b], canary: 1 })
    const begun = applied(fenced, start(q))
    expect(view(begun)).toMatchObject({ phase: 'rolling', wave: 1 })
    expect(view(applied(begun, grant(b), release(b, begun.nextToken))).phase).toBe('done')
    const none = plan({ generation: p.body.generation + 1, previous: image('v1'), roster: [a] })
    expect(refused(fenced, start(none))).toBe('fenced')
  })

  test("rejects a host's report that it is already updated if the generation or image is wrong", () => {
    const word = (generation: number, name: string): LedgerAction => ({
      type: 'already',
      node: a,
      generation,
      image: image(name),
      now: NOW,
    })
    const went = applied(rolling, grant(a), release(a, rolling.nextToken), order('undo'))
    expect(refused(went, word(1, 'v2'))).toBe('stale')
    expect(view(applied(went, word(1, 'v1'))).ok).toEqual(new Uint8Array(1))
    expect(refused(rolling, word(7, 'v2'))).toBe('stale')
    expect(refused(rolling, word(1, 'v1'))).toBe('stale')
  })

  test('after a change of voters, the old ledger epoch rejects actions and the new one inherits its state', () => {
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
    ['an even number of voters', NODES.slice(0, 2), 'phase'],
    ['an empty voter set', [], 'phase'],
    ['a set with a duplicate voter', [a, a, b], 'phase'],
    ['the current voters', [c, b, a], 'unchanged'],
  ])("refuses to change the ledger's voters to %s", (_, voters, reason) => {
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

test('pauses a rollout as stalled only after it has made no progress for the full timeout', () => {
  const of = plan()
  const begun = applied(first, start(of))
  const patience = of.body.deadline + of.body.progressDeadline
  const stall = (after: number): LedgerAction => ({ type: 'stall', reason: 'nothing has moved', now: later(after) })
  expect(refused(begun, stall(patience - 1))).toBe('unchanged')
  expect(refused(withRollout(begun, { progressAt: later(patience) }), stall(patience))).toBe('unchanged')
  expect(view(applied(begun, stall(patience))).phase).toBe('paused')
})

test('no sequence of actions decreases the permit or rollout counter, or exceeds the disruption budget', async () => {
  await fc.assert(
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

test('the invariant checker detects a ledger with inconsistent permits or an inconsistent rollout phase', () => {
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

import fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Digest, Plan, Statement } from '../../../../protocol/index.ts'
import {
  applyLocally,
  appState,
  decodeLocal,
  encodeLocal,
  isRefusal,
  type LedgerAction,
  type LedgerValue,
  type LocalLedger,
  localGenesis,
  nextReconcileStep,
  type ReconcileInput,
  refusalOf,
  settled,
} from '../../../../rollout/index.ts'
import { image, knownPlans, later, NODES, NOW, plan } from '../fixtures.ts'
import { attempt, ledgerWith, view } from '../formats.ts'
import { invariants } from '../invariants.ts'

// A device and the ledger of its group, which it reaches from time to time, while operators go on giving plans and orders.

const [DEVICE, VOTER] = NODES as [Plan['roster'][number], Plan['roster'][number]]

function fleet() {
  const plans = new Map<Digest, Statement<Plan>>()
  const device = {
    own: localGenesis('web', DEVICE),
    heard: undefined as LedgerValue | undefined,
    seen: [] as Statement<Plan>[],
    /** What it has begun, one after the other. */
    began: [] as number[],
  }
  let group = ledgerWith()
  let time = 0

  const act = (action: LedgerAction): boolean => {
    const result = attempt(group, action)
    if (!isRefusal(result)) group = result
    return !isRefusal(result)
  }
  const locally = (action: LedgerAction): boolean => {
    const result = applyLocally(device.own, action, DEVICE)
    if (isRefusal(result)) return false
    // What is on its disk is all that it knows after a restart.
    device.own = decodeLocal(encodeLocal(result), bytes => [...plans.values()].find(one => same(one.bytes, bytes))!)
    expect(invariants(device.own.value)).toEqual([])
    return true
  }
  const situation = (hasQuorum: boolean): ReconcileInput => ({
    ...{ node: DEVICE, own: device.own, group: device.heard, hasQuorum, now: later(time) },
    plans: [...device.seen].sort((a, b) => b.body.generation - a.body.generation),
  })
  /** One step that brings the ledgers closer; false when there was none. */
  const step = (hasQuorum: boolean): boolean => {
    const next = nextReconcileStep(situation(hasQuorum))
    switch (next?.type) {
      case undefined:
        return false
      case 'begin':
        expect(later(time)).toBeLessThanOrEqual(next.plan.body.notAfter)
        device.began.push(next.plan.body.generation)
        return locally({ type: 'start', plan: next.plan, now: later(time) })
      case 'apply-order':
        return locally({ type: next.action, reason: next.reason, now: later(time) })
      case 'announce':
        return act({ type: 'start', plan: next.plan, now: later(time) })
      case 'report':
        return act({ ...next.action, now: later(time) })
    }
  }
  return {
    device,
    value: () => view(group),
    pass(ms: number): void {
      time += ms
    },
    act: (action: LedgerAction) => act(action),
    order: (type: 'pause' | 'resume' | 'abort' | 'undo') => act({ type, reason: 'an operator', now: later(time) }),
    /** A plan that the group's ledger has taken. */
    start(local: boolean, version: string, layer = 'app'): void {
      const { target } = settled(appState(group, layer, knownPlans))
      const next = plan({
        ...{
          generation: group.generation + 1,
          image: image(version),
          layer,
          previous: target?.image ?? null,
          roster: [DEVICE, VOTER],
        },
        ...(local ? { coordination: 'local', strategy: 'at-once' } : {}),
        ...{ force: true, maxFailed: 5, notAfter: later(time + 1_000) },
      })
      plans.set(next.id, next)
      act({ type: 'start', plan: next, now: later(time) })
    },
    /** It comes by gossip, or on a stick. */
    bring(): void {
      device.seen = [...plans.values()]
    },
    /** Somebody puts in a stick with one plan, perhaps an old one, while no voter can be reached. */
    stick(which: number): void {
      const one = [...plans.values()][which % Math.max(1, plans.size)]
      if (one === undefined || refusalOf(one, situation(false)) !== undefined) return
      const known = [device.heard?.generation ?? 0, ...device.seen.map(({ body }) => body.generation)]
      expect(one.body.generation, 'a later plan is known').toBeGreaterThanOrEqual(Math.max(...known))
      device.began.push(one.body.generation)
      expect(locally({ type: 'start', plan: one, now: later(time) })).toBe(true)
    },
    /** The host is replaced, well or not. */
    replace(well: boolean): void {
      const { phase } = device.own.value
      if (phase !== 'rolling' && phase !== 'reversing') return
      const now = later(time)
      if (!locally({ type: 'grant', node: DEVICE, zone: 'z', unavailable: [{ node: VOTER, zone: 'z' }], now })) return
      const { token } = device.own.value.permits[0]!
      const outcome = well || phase === 'reversing' ? 'ok' : 'rolledback'
      expect(locally({ type: 'release', node: DEVICE, token, outcome, reason: 'http 500', now })).toBe(true)
    },
    step,
    /** It reaches the voters, and both sides say all that they have to say. */
    meet(): void {
      for (let steps = 0; ; steps++) {
        device.heard = group
        if (!step(true)) return
        expect(steps).toBeLessThan(10)
      }
    },
  }
}

const same = (a: Uint8Array, b: Uint8Array): boolean => Buffer.compare(a, b) === 0

const doing = fc.oneof(
  fc.record({ do: fc.constant('start' as const), local: fc.boolean(), version: fc.constantFrom('v1', 'v2', 'v3') }),
  fc.record({ do: fc.constant('order' as const), verb: fc.constantFrom('pause' as const, 'resume', 'abort', 'undo') }),
  fc.record({ do: fc.constantFrom('bring' as const, 'meet', 'alone') }),
  fc.record({ do: fc.constant('bring' as const) }),
  fc.record({ do: fc.constant('stick' as const), which: fc.nat(9) }),
  fc.record({ do: fc.constant('meet' as const) }),
  fc.record({ do: fc.constant('replace' as const), well: fc.boolean() }),
  fc.record({ do: fc.constant('pass' as const), ms: fc.nat(800) }),
)

test('whatever operators and the sea do, it never goes back to an older plan, and agrees with its group once they meet', () => {
  fc.assert(
    fc.property(fc.array(doing, { maxLength: 40 }), steps => {
      const world = fleet()
      const { device } = world
      for (const step of steps) {
        const { generation, nextToken } = device.own.value
        if (step.do === 'start') world.start(step.local, step.version)
        else if (step.do === 'order') world.order(step.verb)
        else if (step.do === 'bring') world.bring()
        else if (step.do === 'meet') world.meet()
        else if (step.do === 'alone') world.step(false)
        else if (step.do === 'stick') world.stick(step.which)
        else if (step.do === 'replace') world.replace(step.well)
        else if (step.do === 'pass') world.pass(step.ms)
        expect(device.own.value.generation).toBeGreaterThanOrEqual(generation)
        expect(device.own.value.nextToken).toBeGreaterThanOrEqual(nextToken)
      }
      expect(device.began).toEqual([...new Set(device.began)].sort((a, b) => a - b))
      world.bring()
      world.meet()
      agree(device.own, world.value())
    }),
    { numRuns: 300 },
  )
})

/** What each has to say of the same plan. */
function agree({ value }: LocalLedger, group: ReturnType<typeof view>): void {
  if (value.plan === null || value.plan !== group.plan) return
  const at = (bits: Uint8Array): boolean => (bits[0]! & 1) === 1
  if (group.phase === 'paused') expect(['paused', 'done', 'rolled-back', 'aborted']).toContain(value.phase)
  if (group.phase === 'rolled-back' || group.phase === 'reversing')
    expect(['reversing', 'rolled-back']).toContain(value.phase)
  if (group.phase === 'rolling') {
    // With no image before it, there is nothing to take a failure back to.
    expect(value.phase === 'paused').toBe(at(value.failed) && value.phase !== 'rolled-back')
    expect([at(group.ok), at(group.failed)]).toEqual([value.phase === 'done', at(value.failed)])
  }
}

test('a device that has missed plans goes to the newest, and what it could have done alone is settled without it', () => {
  const world = fleet()
  for (const version of ['v1', 'v2', 'v3']) world.start(true, version)
  expect(world.value()).toMatchObject({ generation: 3, phase: 'rolling', targets: { app: image('v2') } })
  world.bring()
  world.meet()
  expect(world.device.began).toEqual([3])
  world.replace(true)
  world.meet()
  expect(world.device.own.value).toMatchObject({ phase: 'done', targets: { app: image('v3') } })
  // The other one of the roster is still away.
  expect(world.value()).toMatchObject({ phase: 'rolling' })
})

test('while voters can be asked, a plan that the ledger of the group has not taken is not begun', () => {
  const world = fleet()
  const { device } = world
  device.seen = [plan({ coordination: 'local', strategy: 'at-once', maxUnavailable: 1, roster: [DEVICE] })]
  world.meet()
  expect(device.began).toEqual([])
  expect(world.step(false)).toBe(true)
  expect(device.began).toEqual([1])
})

test("a group's ledger gives no permit for a plan that each carries out alone", () => {
  const world = fleet()
  world.start(true, 'v1')
  expect(world.act({ type: 'grant', node: VOTER, zone: 'z', unavailable: [], now: NOW })).toBe(false)
})

test('a device that has missed plans for two of its layers carries out both, one after the other', () => {
  const world = fleet()
  world.start(true, 'v1')
  world.start(true, 'v2')
  world.start(true, 'system', 'base')
  world.bring()
  world.meet()
  expect(world.device.began).toEqual([2])
  world.meet()
  expect(world.device.own.value, 'one is under way').toMatchObject({ generation: 2, phase: 'rolling' })
  world.replace(true)
  world.meet()
  world.replace(true)
  world.meet()
  expect(world.device.began).toEqual([2, 3])
  expect(world.device.own.value).toMatchObject({
    phase: 'done',
    targets: { app: image('v2'), base: image('system') },
  })
})

test('a plan that stands still, or has expired, keeps no other layer waiting', () => {
  const world = fleet()
  world.start(true, 'v1')
  world.start(true, 'system', 'base')
  world.bring()
  world.meet()
  expect(world.device.began).toEqual([1])
  world.pass(2_000)
  world.step(false)
  expect(world.device.began, 'both have expired').toEqual([1])
  world.start(true, 'later', 'base')
  world.bring()
  world.meet()
  expect(world.device.began).toEqual([1, 3])
})

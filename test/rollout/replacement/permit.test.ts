import { expect, test } from 'vitest'
import { type Millis, millis, seededRandom } from '../../../protocol/index.ts'
import {
  createReplacement,
  type Intent,
  type LedgerAction,
  type LedgerValue,
  PERMIT_READ_VALID_MS,
  type Permit,
  type ReplacementEffect,
  type ReplacementInput,
} from '../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW, plan } from '../ledger/fixtures.ts'
import { applied, ledgerWith, withRollout } from '../ledger/formats.ts'

// A permit can outlive the plan under which it was granted, so a node rereads the ledger before going down.

const p = plan({ previous: image('v1'), maxFailed: 1 })
const ran: LedgerValue = ledgerWith({ app: image('v1') })
const order = (type: 'pause' | 'abort' | 'undo'): LedgerAction => ({ type, reason: 'because', now: NOW })
const grant = (at: number): LedgerAction => ({ type: 'grant', node: NODES[at]!, zone: 'z', unavailable: [], now: NOW })
const granted = applied(applied(ran, { type: 'start', plan: p, now: NOW }), grant(0))
const next = plan({ previous: image('v1'), generation: 2, image: image('v3') })

const INTENT: Extract<Intent, { act: 'replace' }> = {
  act: 'replace',
  plan: p.id,
  token: 1,
  kind: 'replace',
  from: image('v1'),
  to: image('v2'),
  minHealthy: 1_000,
  deadline: 10_000,
  failure: null,
}

const WELL: ReplacementInput = { type: 'health', health: 'passing', reason: '' }

/** Creates the machine of a daemon that restarted while holding a permit, on a host that runs `version`. */
const restarted = (version = 'v1', intent = INTENT) =>
  createReplacement({
    node: NODES[0]!,
    layer: 'app',
    current: image(version),
    intent,
    random: seededRandom(1),
  })

/**
 * Restarts and drains a permit holder, answers its quorum read with `value`, and applies the `then` inputs. Returns the
 * effects of the last input.
 */
function rereads(value: LedgerValue, ...then: ReplacementInput[]): ReplacementEffect[] {
  const machine = restarted()
  const steps: ReplacementInput[] = [
    { type: 'ledger', value: granted, plans: knownPlans },
    { type: 'reread', asked: NOW, value: granted },
    { type: 'drained', answer: 'ok', reason: '' },
    { type: 'reread', asked: NOW, value },
    ...then,
  ]
  return steps.map(step => machine.step(NOW, step)).at(-1)!
}
const flips = (value: LedgerValue): boolean => rereads(value).some(effect => effect.type === 'flip')

test('a node that holds a permit switches images even if the rollout is paused', () => {
  expect(flips(granted)).toBe(true)
  expect(flips(applied(granted, order('pause')))).toBe(true)
})

test('a drained host confirms its permit with a new ledger read, ignoring a late reply to an earlier read', () => {
  const machine = restarted()
  machine.step(NOW, { type: 'ledger', value: granted, plans: knownPlans })
  machine.step(NOW, { type: 'reread', asked: NOW, value: granted })
  const later = millis(NOW + 12_000)
  expect(machine.step(later, { type: 'drained', answer: 'ok', reason: '' })).toContainEqual({
    type: 'reread',
    asked: later,
  })
  expect(machine.step(later, { type: 'reread', asked: NOW, value: granted })).toEqual([])
  const flip = machine.step(millis(later + 10), { type: 'reread', asked: later, value: granted })
  expect(flip).toContainEqual({ type: 'flip', image: image('v2'), actBy: later + PERMIT_READ_VALID_MS })
})

const failed = applied(applied(granted, grant(1)), {
  type: 'release',
  node: NODES[1]!,
  token: 2,
  outcome: 'rolledback',
  reason: 'http 500',
  now: NOW,
} as LedgerAction)
test.each<[string, LedgerValue, RegExp]>([
  ['undone', applied(granted, order('undo')), /rolling back/],
  ['paused during an undo', applied(applied(granted, order('undo')), order('pause')), /rolling back/],
  ['aborted', applied(granted, order('abort')), /aborted/],
  ['superseded', applied(applied(granted, order('abort')), { type: 'start', plan: next, now: NOW }), /generation 2/],
  ['at its failure limit', failed, /rolling back/],
  [
    'at its failure limit with nothing to go back to',
    withRollout(failed, { phase: 'paused', resumeTo: 'rolling' }),
    /limit/,
  ],
])('undrains and releases the permit if the rollout is %s', (_, value, reason) => {
  expect(rereads(value).map(({ type }) => type)).toContain('undrain')
  expect(flips(value)).toBe(false)
  expect(rereads(value, { type: 'undrained' }, WELL)).toContainEqual({
    type: 'persist-intent',
    intent: { act: 'release', token: 1, outcome: 'skipped', reason: expect.stringMatching(reason) },
  })
})

test.each([
  ['another plan', next],
  ['an unknown plan', undefined],
])('a drained host returns to service without updating if %s starts during its permit check', (_, plan) => {
  const followed = applied(applied(granted, order('abort')), { type: 'start', plan: next, now: NOW })
  const late = millis(NOW + 1_000)
  const machine = restarted()
  machine.step(NOW, { type: 'ledger', value: granted, plans: knownPlans })
  machine.step(NOW, { type: 'reread', asked: NOW, value: granted })
  machine.step(late, { type: 'drained', answer: 'ok', reason: '' })
  machine.step(late, { type: 'ledger', value: followed, plans: id => (id === p.id ? p : plan) })
  const types = machine.step(late, { type: 'reread', asked: late, value: granted }).map(({ type }) => type)
  expect(types).toContain('undrain')
  expect(types).not.toContain('flip')
})

test('returns the host to service if the plan expires before the drain or while the drain hook is busy', () => {
  const late = millis(p.body.notAfter + 1)
  const read: ReplacementInput = { type: 'reread', asked: NOW, value: granted }
  const after = (now: Millis, last: ReplacementInput, ...first: ReplacementInput[]): string[] => {
    const machine = restarted()
    for (const step of [{ type: 'ledger', value: granted, plans: knownPlans } as const, ...first])
      machine.step(NOW, step)
    return machine.step(now, last).map(({ type }) => type)
  }
  const busy: ReplacementInput = { type: 'drained', answer: 'busy', reason: 'a long request' }
  expect(after(NOW, read)).toContain('drain')
  expect(after(late, read)).toEqual(['undrain', 'state'])
  expect(after(late, { type: 'wake' }, read, busy)).toEqual(['undrain', 'state'])
})

test('releases an unused permit only after the node is undrained and healthy', () => {
  const over = applied(granted, order('abort'))
  const gives = (...then: ReplacementInput[]): string[] =>
    rereads(over, ...then).flatMap(effect => (effect.type === 'persist-intent' ? [effect.intent!.act] : []))
  const sick: ReplacementInput = { type: 'health', health: 'failing', reason: 'it was restarted' }
  expect(gives()).toEqual([])
  expect(gives(WELL)).toEqual([])
  expect(gives(sick, { type: 'undrained' })).toEqual([])
  expect(gives(sick, { type: 'undrained' }, WELL)).toEqual(['release'])
  const failed = rereads(over, { type: 'undrain-failed', reason: 'the disk is full' })
  expect(failed.map(({ type }) => type)).toContain('wakeAt')
  expect(gives({ type: 'undrain-failed', reason: 'the disk is full' }, { type: 'undrained' }, WELL)).toEqual([
    'release',
  ])
})

test('a host finishes health-checking its update even if the rollout is aborted and a newer plan starts', () => {
  const machine = restarted('v2')
  const followed = applied(applied(granted, order('abort')), { type: 'start', plan: next, now: NOW })
  const later = millis(NOW + INTENT.minHealthy)
  const said = [
    machine.step(NOW, { type: 'ledger', value: followed, plans: knownPlans }),
    machine.step(NOW, { type: 'reread', asked: NOW, value: followed }),
    machine.step(NOW, { type: 'health', health: 'passing', reason: '' }),
    machine.step(later, { type: 'wake' }),
    machine.step(later, { type: 'confirmed', enough: true, reason: '' }),
  ].flat()
  expect(said).toContainEqual({
    type: 'persist-intent',
    intent: { act: 'release', token: 1, outcome: 'ok', reason: 'healthy and confirmed' },
  })
})

test("asks peers again to confirm the host's health, backing off to at most one second", () => {
  const waitAfter = (healthyForMs: number): number => {
    const machine = restarted('v2', { ...INTENT, minHealthy: millis(0) })
    machine.step(NOW, { type: 'ledger', value: granted, plans: knownPlans })
    machine.step(NOW, { type: 'reread', asked: NOW, value: granted })
    machine.step(NOW, WELL)
    const at = millis(NOW + healthyForMs)
    const effects = machine.step(at, { type: 'confirmed', enough: false, reason: '' })
    return effects.find(effect => effect.type === 'wakeAt')!.at - at
  }
  expect([5, 200, 5_000].map(waitAfter)).toEqual([50, 200, 1_000])
})

test('once the app is healthy, the status shows when minHealthy ends instead of the last check error', () => {
  const machine = restarted('v2')
  const waits = (input: ReplacementInput): string => {
    machine.step(NOW, input)
    return machine.view().waitingFor
  }
  waits({ type: 'ledger', value: granted, plans: knownPlans })
  expect(waits({ type: 'reread', asked: NOW, value: granted })).toMatch(/waiting for the new image to be healthy/)
  const until = new Date(NOW + INTENT.minHealthy).toISOString()
  expect(waits(WELL)).toBe(`healthy; must stay healthy until ${until}`)
  expect(waits({ type: 'health', health: 'failing', reason: 'http 500' })).toBe('http 500')
  expect(waits(WELL)).toBe(`healthy; must stay healthy until ${until}`)
})

test('a host that is unhealthy after an undo releases its permit when a new plan starts', () => {
  const image1 = { ...INTENT, kind: 'revert' as const, from: image('v2'), to: image('v1') }
  const machine = createReplacement({
    node: NODES[0]!,
    layer: 'app',
    current: image('v1'),
    intent: image1,
    random: seededRandom(1),
  })
  const ill: ReplacementInput = { type: 'health', health: 'failing', reason: 'its data is newer' }
  const undone = applied(granted, order('undo'))
  const acts = (now: Millis, ...inputs: ReplacementInput[]): string[] =>
    inputs
      .flatMap(input => machine.step(now, input))
      .flatMap(effect => (effect.type === 'persist-intent' ? [effect.intent!.act] : []))
  const read: ReplacementInput = { type: 'reread', asked: NOW, value: undone }
  expect(acts(NOW, { type: 'ledger', value: undone, plans: knownPlans }, read, ill)).toEqual([])
  const late = millis(NOW + INTENT.deadline)
  expect(acts(late, { type: 'wake' }, ill)).toEqual([])
  const followed = applied(applied(undone, order('abort')), { type: 'start', plan: next, now: NOW })
  expect(acts(late, { type: 'ledger', value: followed, plans: knownPlans })).toEqual(['release'])
})

test('a restarted daemon health-checks a new image and can roll it back even if no voter answers', () => {
  // Wakes the state machine, fails any ledger read as if no voter had answered, and returns the resulting stage.
  const stages = (machine: ReturnType<typeof restarted>): string => {
    const asks = machine.step(NOW, { type: 'wake' }).some(({ type }) => type === 'reread')
    if (asks) machine.step(NOW, { type: 'reread', asked: NOW, value: null })
    return machine.view().stage
  }
  expect(stages(restarted('v2'))).toBe('verifying')
  expect(stages(restarted('v2', { ...INTENT, failure: 'http 500' }))).toBe('reverting')
  // A host that has not switched images yet waits for the voters, because it may have lost its permit.
  expect(stages(restarted('v1'))).toBe('resuming')
  const machine = restarted('v2')
  stages(machine)
  const late = millis(NOW + INTENT.deadline)
  expect(machine.step(late, { type: 'wake' })).toContainEqual({ type: 'check-contact' })
  expect(machine.step(late, { type: 'contact-checked', isCutOff: false })).toContainEqual({
    type: 'persist-intent',
    intent: { ...INTENT, failure: expect.stringMatching(/not healthy within/) },
  })
})

test('a forward clock jump does not shorten the health deadline', () => {
  const hour = 3_600_000
  const after = (...before: ReplacementInput[]): string => {
    const machine = restarted('v2')
    machine.step(NOW, { type: 'ledger', value: granted, plans: knownPlans })
    machine.step(NOW, { type: 'reread', asked: NOW, value: granted })
    for (const step of before) machine.step(millis(NOW + hour), step)
    machine.step(millis(NOW + hour + 1), { type: 'health', health: 'failing', reason: 'it starts' })
    machine.step(millis(NOW + hour + 1), { type: 'contact-checked', isCutOff: false })
    return machine.view().stage
  }
  expect(after()).toBe('reverting')
  expect(after({ type: 'clock-jumped', by: hour })).toBe('verifying')
})

test('ignores a delayed duplicate grant after the permit has been released', () => {
  const machine = createReplacement({
    node: NODES[0]!,
    layer: 'app',
    current: image('v1'),
    intent: null,
    random: seededRandom(1),
  })
  const started = applied(ran, { type: 'start', plan: p, now: NOW })
  const [permit] = granted.permits as [Permit]
  const asks: ReplacementInput[] = [
    { type: 'staged', image: image('v2') },
    { type: 'ready', answer: 'ok', reason: '' },
  ]
  const steps: ReplacementInput[] = [
    WELL,
    { type: 'ledger', value: started, plans: knownPlans },
    ...asks,
    { type: 'granted', permit },
    { type: 'intent-persisted' },
    { type: 'drained', answer: 'failed', reason: 'exit code 1' },
    { type: 'undrained' },
    { type: 'intent-persisted' },
    { type: 'released' },
    ...asks,
  ]
  for (const step of steps) machine.step(NOW, step)
  expect(machine.view()).toMatchObject({ stage: 'asking', token: null })
  machine.step(NOW, { type: 'granted', permit })
  expect(machine.view()).toMatchObject({ stage: 'asking', token: null })
  machine.step(NOW, { type: 'granted', permit: { ...permit, token: permit.token + 1 } })
  expect(machine.view()).toMatchObject({ stage: 'draining', token: permit.token + 1 })
})

test('checks plan expiry against the wall clock, not the timer clock', () => {
  const flipsAt = (now: Millis, date: Millis): boolean => {
    const machine = createReplacement({
      node: NODES[0]!,
      layer: 'app',
      current: image('v1'),
      intent: INTENT,
      random: seededRandom(1),
      dateOf: () => date,
    })
    const read: ReplacementInput = { type: 'reread', asked: now, value: granted }
    const steps: ReplacementInput[] = [
      { type: 'ledger', value: granted, plans: knownPlans },
      read,
      { type: 'drained', answer: 'ok', reason: '' },
      read,
    ]
    return steps.flatMap(step => machine.step(now, step)).some(({ type }) => type === 'flip')
  }
  const expired = millis(p.body.notAfter + 1)
  expect(flipsAt(expired, NOW)).toBe(true)
  expect(flipsAt(NOW, expired)).toBe(false)
})

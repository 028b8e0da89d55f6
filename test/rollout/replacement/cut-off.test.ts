import { describe, expect, test } from 'vitest'
import { type Plan, seededRandom } from '../../../protocol/index.ts'
import {
  applyLocally,
  createReplacement,
  type Exit,
  localGenesis,
  type ReplacementInput,
  singleNodePlan,
  systemStrategy,
} from '../../../rollout/index.ts'
import { firstStep } from '../../../rollout/ledger/reducer/apply.ts'
import { image, knownPlans, later, NODES, plan } from '../ledger/fixtures.ts'
import { labels } from '../ledger/formats.ts'
import { grant, group } from '../ledger/group.ts'

const node = NODES[0]!
const DEADLINE_MS = 40_000
const PASSING = { type: 'health', health: 'passing', reason: 'every check passes' } as const
const FAILING = { type: 'health', health: 'failing', reason: 'no database' } as const
const CUT_OFF = { type: 'cut-off' } as const
const IN_CONTACT = { type: 'contact-checked', isCutOff: false } as const

/** Creates the first host of a rollout from v1 to v2. A single failed host ends the rollout. */
function firstHost(terms: Partial<Plan> = {}, layer = {}) {
  const ledger = group()
    .roll('v1')
    .start('v2', { minHealthy: 5_000, deadline: DEADLINE_MS, maxFailed: 1, ...terms })
  const machine = createReplacement({
    node,
    layer: 'app',
    current: image('v1'),
    intent: null,
    random: seededRandom(1),
    ...layer,
  })
  let ms = 0
  const step = (...inputs: (ReplacementInput | number)[]) =>
    inputs.flatMap(input => {
      if (typeof input === 'number') ms += input
      return machine.step(later(ms), typeof input === 'number' ? { type: 'wake' } : input)
    })
  const observe = () => step({ type: 'ledger', value: ledger.value, plans: knownPlans, host: labels })
  const flip = (reversible = true) => {
    observe()
    step(
      { type: 'staged', image: image('v2'), conditions: { requires: {}, reversible } },
      { type: 'ready', answer: 'ok', reason: '' },
      1_000,
    )
    const [permit] = ledger.act(grant(node)).value.permits
    step({ type: 'granted', permit }, { type: 'intent-persisted' }, { type: 'drained', answer: 'ok', reason: '' })
    step({ type: 'reread', asked: later(ms), value: ledger.value }, { type: 'flipped', image: image('v2') })
  }
  const release = (afterMs = 0) => {
    const effect = step({ type: 'intent-persisted' }, afterMs).find(({ type }) => type === 'release')
    const action = { ...effect, node, now: later(ms) }
    const first = firstStep(ledger.value, action, knownPlans)
    if (first !== action) ledger.act(first)
    ledger.act(action)
    observe()
    step({ type: 'released' })
    return effect
  }
  /** Runs an update that fails and rolls back. The host releases its permit `offlineMs` after the rollback. */
  const attempt = (inputs: (ReplacementInput | number)[], offlineMs = 0) => {
    flip()
    expect(step(...inputs, { type: 'intent-persisted' })).toContainEqual({
      type: 'flip',
      image: image('v1'),
      actBy: null,
    })
    step({ type: 'flipped', image: image('v1') }, PASSING)
    return release(offlineMs)
  }
  return { ledger, step, observe, flip, release, attempt }
}

test.each([
  ['no peer confirms its health', [PASSING, DEADLINE_MS], 'its peers did not confirm its health within 40 s'],
  ['its checks need the network', [FAILING, CUT_OFF, DEADLINE_MS], 'cut off from its peers'],
  ['the network returns too late', [FAILING, CUT_OFF, DEADLINE_MS - 1, PASSING, 1], 'cut off from its peers'],
  ['it is cut off just before the deadline', [FAILING, DEADLINE_MS, { ...IN_CONTACT, isCutOff: true }], 'cut off'],
])('a host rolls back without denylisting the image if %s', (_, inputs, reason) => {
  const { ledger, attempt } = firstHost()
  expect(attempt(inputs)).toMatchObject({ outcome: 'skipped', reason: expect.stringContaining(reason) })
  expect(ledger.app()).toMatchObject({ phase: 'rolling', denied: [], permits: [] })
})

test('denylists an image that fails while the host is online, despite an earlier network outage', () => {
  const { ledger, attempt } = firstHost()
  attempt([FAILING, CUT_OFF, DEADLINE_MS])
  expect(attempt([FAILING, DEADLINE_MS, IN_CONTACT]).reason).toBe('not healthy within 40 s: no database')
  expect(ledger.value.denied).toEqual([image('v2')])
})

const EXITED = { type: 'exited', exit: { reason: 'the program ended (exit 3)', ranFor: 20_000 } } as const
const BACKOFF = { ...FAILING, reason: 'the program ended (exit 3); restarting in 4.9 s' }
const TOO_BRIEF = 'its checks have not passed for 5 s in a row'

test.each([
  ['is down', [BACKOFF, EXITED, DEADLINE_MS], 'the program ended (exit 3)'],
  [
    'has just been restarted',
    [BACKOFF, EXITED, DEADLINE_MS - 1, PASSING, 1],
    `${TOO_BRIEF}; before that: the program ended (exit 3)`,
  ],
  [
    'fails a check after a restart',
    [BACKOFF, EXITED, FAILING, DEADLINE_MS],
    'no database; before that: the program ended (exit 3)',
  ],
  [
    'passes its checks now and then',
    [PASSING, FAILING, DEADLINE_MS - 1, PASSING, 1],
    `${TOO_BRIEF}; before that: no database`,
  ],
])('names what went wrong with a program that %s at the deadline', (_, inputs, cause) => {
  expect(firstHost().attempt([...inputs, IN_CONTACT]).reason).toBe(`not healthy within 40 s: ${cause}`)
})

test('if health checks start passing just before the deadline, rolls back and says they passed too briefly', () => {
  expect(firstHost().attempt([FAILING, DEADLINE_MS - 1, PASSING, 1, IN_CONTACT])).toMatchObject({
    outcome: 'rolledback',
    reason: 'not healthy within 40 s: its checks have not passed for 5 s in a row',
  })
})

test.each([
  ['ends its rollout on the third attempt if going back restores contact', 1_000, 'rolledback', 'rolled-back'],
  ['is tried again if the outages outlast it', 120_000, 'skipped', 'rolling'],
])('an image whose health no peer confirms is not denylisted, and %s', (_, offlineMs, last, phase) => {
  const { attempt, ledger } = firstHost()
  expect([1, 2, 3].map(() => attempt([PASSING, DEADLINE_MS], offlineMs).outcome)).toEqual(['skipped', 'skipped', last])
  expect(ledger.app()).toMatchObject({ phase, denied: [] })
})

test('after a partition, an updated host gets the full health deadline to recover before it reports failure', () => {
  const { step, observe, flip, release } = firstHost()
  flip()
  step(PASSING, 5_000, { type: 'confirmed', enough: true, reason: '' })
  release()
  step(FAILING, CUT_OFF, DEADLINE_MS - 1)
  expect(observe().map(({ type }) => type)).not.toContain('unwell')
  step(1)
  expect(observe().map(({ type }) => type)).toContain('unwell')
})

test('a host that cannot roll back keeps its permit during a network outage', () => {
  const { step, flip, release } = firstHost()
  flip(false)
  expect(step(FAILING, CUT_OFF, DEADLINE_MS).map(({ type }) => type)).not.toContain('persist-intent')
  step(DEADLINE_MS, IN_CONTACT)
  expect(release().outcome).toBe('rolledback')
})

test('repeated short network outages during a locally coordinated update do not mark the image as failed', () => {
  const body = { coordination: 'local', strategy: 'at-once', roster: [node], maxUnavailable: 1 } as const
  const signed = plan({ ...body, image: image('v2'), previous: image('v1'), minHealthy: 5_000, deadline: DEADLINE_MS })
  const machine = createReplacement({ node, layer: 'app', current: image('v1'), intent: null, random: seededRandom(1) })
  let ledger = localGenesis('web', node)
  let ms = 0
  const step = (...inputs: (ReplacementInput | number)[]) =>
    inputs.flatMap(input => {
      if (typeof input === 'number') ms += input
      return machine.step(later(ms), typeof input === 'number' ? { type: 'wake' } : input)
    })
  const act = action => {
    ledger = applyLocally(ledger, { node, now: later(ms), ...action }, node)
    step({ type: 'ledger', value: ledger.value, plans: () => singleNodePlan(signed, node) })
  }
  const outcomes = [{ type: 'start', plan: signed }, { type: 'resume' }, { type: 'resume' }].map(begin => {
    act(begin)
    step({ type: 'staged', image: image('v2') }, { type: 'ready', answer: 'ok', reason: '' }, 1_000)
    act(grant(node))
    step({ type: 'granted', permit: ledger.value.permits[0]! }, { type: 'intent-persisted' })
    step({ type: 'drained', answer: 'ok', reason: '' }, { type: 'reread', asked: later(ms), value: ledger.value })
    step({ type: 'flipped', image: image('v2') }, FAILING, CUT_OFF, DEADLINE_MS, { type: 'intent-persisted' })
    const effects = step({ type: 'flipped', image: image('v1') }, PASSING, { type: 'intent-persisted' })
    const release = effects.find(effect => effect.type === 'release')!
    act(release)
    step({ type: 'released' }, 1_000)
    return release.outcome
  })
  expect(outcomes).toEqual(['skipped', 'skipped', 'skipped'])
})

describe('crash loop detection', () => {
  const CHECK = { type: 'check-contact' }
  /** Returns the inputs for `count` program exits, `everyMs` apart. */
  const exits = (count: number, everyMs: number, more: Partial<Exit> = {}): (ReplacementInput | number)[] =>
    Array.from({ length: count }).flatMap(() => [
      everyMs,
      FAILING,
      { type: 'exited', exit: { reason: 'the program ended (exit 1)', ranFor: 50, ...more } } as const,
    ])
  const flipped = (terms: Partial<Plan> = {}) => {
    const host = firstHost(terms)
    host.flip()
    return host
  }

  test('fails the update and denylists the image after five program exits spanning ten seconds', () => {
    const { ledger, attempt } = firstHost()
    expect(attempt([...exits(5, 2_000), IN_CONTACT]).reason).toBe('5 exits in 10 s: the program ended (exit 1)')
    expect(ledger.value.denied).toEqual([image('v2')])
  })

  test("fails the update after three exits if the program's command cannot be run", () => {
    const { reason } = firstHost().attempt([...exits(3, 200, { cause: 'bad-command' }), IN_CONTACT])
    expect(reason).toMatch(/^the command cannot be run/)
  })

  test.each([
    ['the exits come within ten seconds', exits(9, 1_000), {}],
    ['it has exited only four times', exits(4, 5_000), {}],
    ['a run has lasted ten seconds', [...exits(4, 500), ...exits(1, 10_000, { ranFor: 10_000 }), ...exits(4, 500)], {}],
    ['the host cannot start it', exits(9, 2_000, { cause: 'not-started' }), {}],
    ['the plan has a long deadline', exits(9, 5_000), { deadline: 600_000 }],
    ['the host was cut off', [CUT_OFF, ...exits(9, 2_000)], {}],
    ['other hosts of its quorum have no permit yet', exits(9, 2_000), { strategy: 'at-once', maxUnavailable: 3 }],
  ] as const)('does not fail the update before its deadline if %s', (_, inputs, terms) => {
    expect(flipped(terms).step(...inputs)).not.toContainEqual(CHECK)
  })

  test('tolerates more program exits when a rollout updates all hosts at once', () => {
    const { ledger, step, observe } = flipped({ strategy: 'at-once', maxUnavailable: 3 })
    step(...exits(6, 2_000))
    ledger.act(grant(NODES[1]!)).act(grant(NODES[2]!))
    observe()
    expect(step(...exits(4, 2_000))).not.toContainEqual(CHECK)
    expect(step(...exits(1, 2_000))).toContainEqual(CHECK)
  })

  test('does not denylist a crash-looping image if the host was cut off from the network', () => {
    const { ledger, attempt } = firstHost()
    const inputs = [...exits(5, 2_000), { ...IN_CONTACT, isCutOff: true }, DEADLINE_MS]
    expect(attempt(inputs)).toMatchObject({ outcome: 'skipped' })
    expect(ledger.app().denied).toEqual([])
  })

  test("does not fail a system layer's update before its deadline, despite repeated exits", () => {
    const { flip, step } = firstHost(
      {},
      {
        strategy: systemStrategy({
          isRestorable: false,
          hasTrial: false,
          isOnTrial: false,
          report: null,
          attempts: null,
        }),
      },
    )
    flip()
    expect(step(...exits(3, 200, { cause: 'bad-command' }))).not.toContainEqual(CHECK)
  })

  test('does not roll back if the program recovers while the host is checking for a network outage', () => {
    const { step } = flipped()
    expect(step(...exits(5, 2_000), PASSING, IN_CONTACT).map(({ type }) => type)).not.toContain('persist-intent')
    expect(step(FAILING, DEADLINE_MS)).toContainEqual(CHECK)
  })

  test('if the previous image is unhealthy after the rollback, the failure reason says so', () => {
    const { step, release } = flipped()
    step(...exits(5, 2_000), IN_CONTACT, { type: 'intent-persisted' })
    step({ type: 'flipped', image: image('v1') }, FAILING, DEADLINE_MS)
    expect(release().reason).toMatch(/; the previous image is not healthy either$/)
  })
})

import { expect, test } from 'vitest'
import { INSTALLED_SYSTEM, seededRandom } from '../../../protocol/index.ts'
import {
  applyLocally,
  createReplacement,
  desiredImage,
  type Intent,
  isDenied,
  localGenesis,
  type ReplacementInput,
  reconcileSteps,
  type SystemInit,
  systemHealth,
  systemStrategy,
} from '../../../rollout/index.ts'
import { image, knownPlans, later, NODES, NOW } from '../ledger/fixtures.ts'
import { labels } from '../ledger/formats.ts'
import { grant, group } from '../ledger/group.ts'

const node = NODES[0]!
const DEADLINE_MS = 10_000
const PASSING = { type: 'health', health: 'passing', reason: '' } as const
const FAILING = { type: 'health', health: 'failing', reason: 'the disk is full' } as const
const PERSISTED = { type: 'intent-persisted' } as const
const CUT_OFF = { type: 'contact-checked', isCutOff: true } as const
const IN_CONTACT = { type: 'contact-checked', isCutOff: false } as const
const EXEC: SystemInit = { isRestorable: true, hasTrial: false, isOnTrial: false, report: null, attempts: null }

function hostWith(current: string | null, system: Partial<SystemInit> = {}, intent: Intent | null = null) {
  const machine = createReplacement({
    node,
    layer: 'app',
    intent,
    random: seededRandom(1),
    current: current === null ? null : image(current),
    strategy: systemStrategy({ ...EXEC, ...system }),
  })
  let ms = 0
  const step = (...inputs: (ReplacementInput | number)[]) =>
    inputs.flatMap(input => {
      if (typeof input === 'number') ms += input
      return machine.step(later(ms), typeof input === 'number' ? { type: 'wake' } : input)
    })
  const observe = ({ value }) => step({ type: 'ledger', value, plans: knownPlans, host: labels })
  return { machine, step, observe }
}

const intentOf = (rest: object = {}): Intent => ({
  act: 'replace',
  plan: image('plan'),
  token: 7,
  kind: 'replace',
  from: image('v1'),
  to: image('v2'),
  minHealthy: 1_000,
  deadline: DEADLINE_MS,
  failure: null,
  ...rest,
})
const NO_QUORUM = { type: 'reread', asked: NOW, value: null } as const
const releaseIn = effects => effects.find(({ type }) => type === 'release')
const stored = effects => effects.findLast(({ type }) => type === 'persist-intent').intent

test('rolls back an OS update whose health no peer confirms, even without a quorum', () => {
  const { step } = hostWith('v1', { report: { token: 7, state: 'switching' } }, intentOf())
  expect(step(0, NO_QUORUM)).toContainEqual({ type: 'flip', image: image('v2'), actBy: null })
  step({ type: 'flipped', image: image('v2') }, PASSING, DEADLINE_MS)
  expect(step(PERSISTED)).toContainEqual({ type: 'flip', image: image('v1'), actBy: null })
})

test('rolls back at the deadline if activating the new OS image still returns "busy" after the reboot', () => {
  const { step } = hostWith('v1', { report: { token: 7, state: 'switching' } }, intentOf())
  const busy = { type: 'flip-failed', image: image('v2'), why: 'busy', reason: 'no network' } as const
  expect(stored(step(0, NO_QUORUM, busy, DEADLINE_MS, busy))).toMatchObject({ failure: 'no network', unproven: true })
})

test('ignores the result of a boot that was started under a different permit', () => {
  const report = { token: 6, state: 'failed', reason: 'it fell back', isUnproven: false } as const
  const { step, machine } = hostWith('v1', { report }, intentOf())
  step(0, NO_QUORUM)
  expect(machine.view().stage).toBe('resuming')
})

test('rolls back once and reports an inconclusive result if the old and new OS images are both unhealthy', () => {
  const { step } = hostWith('v1', {}, intentOf({ failure: 'not healthy' }))
  const effects = step(FAILING, 0, NO_QUORUM, PERSISTED, { type: 'undrained' }, DEADLINE_MS, PERSISTED)
  expect(effects.filter(({ type }) => type === 'flip')).toEqual([])
  expect(releaseIn(effects)).toMatchObject({ outcome: 'rolledback', inconclusive: true })
})

test.each([
  ['fails if going back restores contact', IN_CONTACT, 'rolledback', expect.any(String)],
  ['is tried again if the old system is cut off too', CUT_OFF, 'skipped', null],
])('an OS update that disconnects the host %s', (_, contact, outcome, failure) => {
  const { step } = hostWith('v1', {}, intentOf({ failure: 'cut off', inconclusiveAt: NOW }))
  const waiting = step(PASSING, 0, NO_QUORUM, PERSISTED, { type: 'undrained' }, 5 * DEADLINE_MS)
  expect(waiting).toContainEqual({ type: 'check-contact', waitMs: 90_000 })
  expect(stored(step(contact)).attempts).toMatchObject({ times: 1, failure })
  expect(releaseIn(step(PERSISTED))).toMatchObject({ outcome, inconclusive: true })
})

test.each([
  ['one failure', { times: 1, failure: 'it fell back' }, false],
  ['three repairs', { times: 3, failure: null }, false],
  ['two repairs', { times: 2, failure: null }, true],
])('limits the attempts to boot an image under one plan (%s)', (_, tried, boots) => {
  const ledger = group('per-app').roll('v1').roll('v2')
  const attempts = { plan: ledger.plan().id, image: image('v2'), ...tried }
  const { step, observe } = hostWith('v1', { attempts })
  expect([...observe(ledger), ...step(1)].some(({ type }) => type === 'stage')).toBe(boots)
  ledger.start('v2')
  expect([...observe(ledger), ...step(1)].some(({ type }) => type === 'stage')).toBe(true)
})

test('a new host needs a permit and operator consent to install its first system image', () => {
  const ledger = group('per-app').roll('v1', { roster: NODES.slice(1, 3) })
  const { step, observe, machine } = hostWith(null)
  step({ type: 'consent', consent: { until: 0, plan: null, ask: 'consent' } })
  observe(ledger)
  const ready = step(1, { type: 'staged', image: image('v1') }, { type: 'ready', answer: 'ok', reason: '' }, 5_000)
  expect(ready.filter(({ type }) => type === 'flip' || type === 'ask-permit')).toEqual([])
  expect(machine.view().waitingFor).toContain("the host's group is protected")
  expect(step({ type: 'consent', consent: null }, 5_000)).toContainEqual({
    type: 'ask-permit',
    converges: true,
    failing: false,
  })
})

test('undoing the first OS rollout also reverts a host that the plan does not list', () => {
  const ledger = group('per-app').roll('v1', { previous: INSTALLED_SYSTEM }).order('undo').finish()
  const input = { now: NOW, plans: knownPlans, node: NODES[5]!, host: labels, failing: false, app: ledger.app() }
  expect(desiredImage({ ...input, current: image('v1') })).toMatchObject({ kind: 'revert', image: INSTALLED_SYSTEM })
  expect(desiredImage({ ...input, current: INSTALLED_SYSTEM })).toMatchObject({ type: 'stay' })
})

test('does not denylist an image if a device rolled it back but a network outage may have been the cause', () => {
  const ledger = group('per-app').roll('v1')
  const plan = ledger.draft('v2', { coordination: 'local', strategy: 'at-once', maxUnavailable: 3 })
  ledger.act({ type: 'start', plan })
  const begun = applyLocally(localGenesis('web', node), { type: 'start', plan, now: NOW }, node)
  const held = applyLocally(begun, grant(node), node)
  const release = { type: 'release', node, token: held.value.permits[0].token, reason: 'cut off', now: NOW } as const
  const own = applyLocally(held, { ...release, outcome: 'rolledback', inconclusive: true }, node)
  const [step] = reconcileSteps({
    node,
    state: { ledgers: [own] },
    group: ledger.value,
    plans: [plan],
    hasQuorum: true,
    now: NOW,
    host: labels,
  })
  ledger.act(step.action)
  expect(ledger.app().phase).toBe('rolled-back')
  expect([own.value, ledger.value].map(value => isDenied(value, image('v2')))).toEqual([false, false])
})

test('a new OS image counts as unhealthy if it breaks a previously healthy app', () => {
  const intent = intentOf({ before: { healthy: ['shop'], hadPeers: true } })
  const healthWith = apps => systemHealth(PASSING, apps, intent).health
  expect(healthWith({ shop: PASSING, broken: FAILING })).toBe('passing')
  expect(healthWith({ shop: null })).toBe('passing')
  expect(healthWith({ shop: FAILING })).toBe('failing')
  expect(healthWith({})).toBe('failing')
})

test('stops a rollback after three boot attempts, until the rollout is resumed', () => {
  const ledger = group('per-app').roll('v1').roll('v2').order('undo')
  const { step, observe } = hostWith('v2', {
    attempts: { plan: ledger.plan().id, image: image('v1'), times: 3, failure: null },
  })
  const stages = () => [...observe(ledger), ...step(1)].some(({ type }) => type === 'stage')
  expect(stages()).toBe(false)
  ledger.order('pause')
  expect(stages()).toBe(false)
  ledger.order('resume')
  expect(stages()).toBe(true)
})

test('a host returns to service if it cannot switch to a new OS image after an earlier successful OS update', () => {
  const ledger = group('per-app').roll('v1').roll('v2')
  const trial = { hasTrial: true, isOnTrial: true, report: { token: 1, state: 'on-trial' } } as const
  const { step, observe } = hostWith('v2', trial, intentOf({ token: 1 }))
  step(PASSING, 0, NO_QUORUM, 1_000, { type: 'confirmed', enough: true, reason: '' })
  step({ type: 'committed' }, PERSISTED, { type: 'released' })
  observe(ledger.start('v3'))
  step(0, { type: 'staged', image: image('v3') }, { type: 'ready', answer: 'ok', reason: '' }, 1_000)
  const [permit] = ledger.act(grant(node)).value.permits
  step({ type: 'granted', permit }, PERSISTED, { type: 'drained', answer: 'ok', reason: '' })
  step({ type: 'reread', asked: later(2_000), value: ledger.value })
  step({ type: 'flip-failed', image: image('v3'), why: 'refused', reason: 'read-only' })
  expect(step(PERSISTED)).toContainEqual({ type: 'undrain' })
})

test('a host in a trial boot of the target OS without a permit does not report itself as already updated', () => {
  const { observe, step } = hostWith('v2', { hasTrial: true, isOnTrial: true })
  step(PASSING)
  expect(observe(group('per-app').roll('v1').start('v2')).map(({ type }) => type)).not.toContain('already')
})

test('a host that cannot roll back its system releases its permit', () => {
  const { step } = hostWith('v1', {}, intentOf({ failure: 'it fell back' }))
  step(0, NO_QUORUM, PERSISTED, { type: 'undrain-failed', reason: 'it has rebooted 3 times', isFinal: true })
  expect(releaseIn(step(PERSISTED)).reason).toBe(
    'it fell back; the host cannot roll back to the previous system: it has rebooted 3 times',
  )
})

test('a new host prepares to install a system image that was rolled out by fleetd 0.1', () => {
  const { step, observe, machine } = hostWith(null)
  observe(group('per-app').roll('v1', { roster: NODES.slice(1, 3), select: undefined }))
  step(0)
  expect(machine.view()).toMatchObject({ stage: 'staging', wanted: image('v1') })
})

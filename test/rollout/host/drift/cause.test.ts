import { describe, expect, test } from 'vitest'
import { TARGETS } from '../../../../cli/doctor/targets.ts'
import { appStatuses } from '../../../../daemon/rollout/apps/index.ts'
import { observeLayer } from '../../../../daemon/rollout/apps/observe.ts'
import { serviceFactsOf } from '../../../../daemon/rollout/operator/blockers.ts'
import { createExplanations } from '../../../../daemon/rollout/operator/explain.ts'
import { diagnoseHost, type HostCause, LIMITS, problemText } from '../../../../protocol/index.ts'
import { divergenceOf, hostCauseOf, standingOf } from '../../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../../ledger/fixtures.ts'
import { labels } from '../../ledger/formats.ts'
import { type Group, grant, group } from '../../ledger/group.ts'

const N0 = NODES[0]!
const onV1 = (): Group => group('per-app').roll('v1')
/** n0 is not in the roster of the second rollout, and has yet to catch up. */
const onV2 = (): Group => onV1().roll('v2', { roster: NODES.slice(1, 3) })
const aborted = (): Group => onV1().start('v2').step(N0).order('abort')
const writtenOff = (): Group => onV2().act({ type: 'write-off', node: N0, reason: 'gone' })
const drained = (): Group => onV2().act(grant(N0, { drain: true, apps: ['app'] }))

const running = (version: string, more: object = {}) => ({
  layer: 'app',
  digest: image(version),
  version,
  state: 'running',
  health: 'passing',
  ...more,
})

const memberWith = (changes: object) => ({
  id: N0,
  name: 'n0',
  group: 'web',
  zone: 'z',
  tags: {},
  status: 'alive',
  version: '0.9.0',
  health: 'passing',
  reason: '',
  drained: null,
  features: ['releases', 'app-ledger', 'converge'],
  layers: [running('v1')],
  ...changes,
})

function factsOf(ledger: Group, changes: object = {}, more: object = {}) {
  const member = memberWith(changes)
  const layer = member.layers.find(each => each.layer === 'app')
  return { now: NOW, app: ledger.app(), plans: knownPlans, labels, member, layer, ...more }
}

const FAILING = { layers: [running('v1', { health: 'failing' })] }
const WAITING = { layers: [running('v1', { state: 'waiting' })] }
const NO_LAYER = { layers: [] }
const REPORT = { reason: '', explanation: '', progress: { steps: [], problem: null, failure: null } }

/** Only `diagnoseHost` finds the first two, and only `rollout explain` reports the third. */
type Elsewhere = 'rebooting' | 'starting' | 'needs-upgrade'

const CASES: Record<Exclude<HostCause['code'], Elsewhere>, [facts: () => object, text: RegExp, state?: string]> = {
  offline: [
    () => factsOf(onV2(), { status: 'away' }, { lastSeen: { agoMs: 60_000, ran: 'v1', behind: 1 } }),
    /^the host is away, and was last seen 1m ago running v1, 1 release behind$/,
    'down',
  ],
  down: [() => factsOf(onV2(), { status: 'failed' }), /^the host is down$/, 'down'],
  lost: [() => factsOf(writtenOff(), { status: 'failed' }), /^the host is down and was written off/, 'held'],
  'written-off': [() => factsOf(writtenOff()), /^the host was written off.*run: fleetctl node readmit n0\)$/, 'held'],
  drained: [
    () => factsOf(drained(), { drained: 'new disk' }),
    /^the host is drained: new disk \(.*run: fleetctl node undrain n0\)$/,
    'held',
  ],
  'too-old-for-ledger': [
    () => factsOf(onV1(), { features: [] }),
    /^its fleetd 0.9.0 is too old for the group's ledger/,
  ],
  stopped: [
    () => factsOf(onV1(), NO_LAYER, { app: { ...onV1().app(), stopped: true, target: null } }),
    /^it is stopped$/,
  ],
  'too-old-for-releases': [
    () => factsOf(onV1(), { ...NO_LAYER, features: ['app-ledger'] }),
    /^its fleetd 0.9.0 is too old to run releases/,
    'converging',
  ],
  'layer-limit': [
    () => factsOf(onV1(), { layers: Array(LIMITS.layers).fill({ layer: 'other' }) }),
    /maximum of 128 layers .*; undeploy or move another app$/,
    'converging',
  ],
  'not-reported': [() => factsOf(onV1().start('v2'), NO_LAYER), /^it has not reported the app yet/, 'rollout'],
  'not-installed': [() => factsOf(onV1(), NO_LAYER), /^it does not have the app \(.*"fleetctl doctor"/, 'converging'],
  unhealthy: [() => factsOf(onV1(), FAILING), /^the host fails its checks$/],
  'service-failing': [
    () => factsOf(onV1(), {}, { report: { ...REPORT, failingService: 'its service https fails' } }),
    /^its service https fails$/,
  ],
  'health-unknown': [
    () => factsOf(onV1(), { layers: [running('v1', { health: 'unknown' })] }),
    /checks are not passing$/,
  ],
  unselected: [
    () => factsOf(onV1().roll('v2', { roster: [NODES[1]!], select: [['role', 'db']] })),
    /only to hosts that match a selector/,
    'unselected',
  ],
  rollout: [() => factsOf(onV2().start('v3')), /^it runs v1: generation 3 is rolling$/, 'rollout'],
  held: [
    () => factsOf(aborted(), { layers: [running('v2')] }),
    /^it runs v2: generation 2 was aborted.*run: fleetctl rollout undo --group web --app app\)$/,
    'held',
  ],
  'update-failed': [
    () => factsOf(onV1().start('v2', { maxFailed: 2, canary: 0 }).step(N0, 'rolledback').finish()),
    /^it runs v1: the host's update failed in generation 2.*run: fleetctl rollout start /,
    'held',
  ],
  'too-old-to-converge': [
    () => factsOf(onV2(), { features: ['app-ledger'] }),
    /^it runs v1: the host's fleetd is too old to catch up.*run: fleetctl rollout start /,
    'held',
  ],
  blocked: [
    () => factsOf(onV2(), WAITING, { blocked: { hosts: [], message: 'n1 is down' } }),
    /^it runs v1: the host is waiting for a permit: n1 is down$/,
    'stuck',
  ],
  stuck: [() => factsOf(onV2(), {}, { report: REPORT }), /^it runs v1: the host's layer is running$/, 'stuck'],
  converging: [() => factsOf(onV2(), WAITING), /^it runs v1: the host's layer is waiting$/, 'converging'],
  'settings-changed': [
    () => factsOf(onV1(), { layers: [running('v1', { settingsChanged: true })] }),
    /^its configured run settings differ.*"fleetctl restart app"$/,
  ],
}

describe('hostCauseOf', () => {
  test.each(Object.entries(CASES))('finds and words the cause "%s"', (code, [factsOfCase, text, state]) => {
    const facts = factsOfCase()
    const [cause, standing] = [hostCauseOf(facts), standingOf(facts)]
    expect(standing?.state).toBe(state)
    // A host that the operator left out has no problem.
    expect(cause?.code).toBe(code === 'unselected' ? undefined : code)
    expect(cause === undefined ? standing.reason : problemText(cause)).toMatch(text)
  })

  test.each([
    ['runs the target', () => factsOf(onV1())],
    ['runs the image of the rollout in progress', () => factsOf(onV1().start('v2'), { layers: [running('v2')] })],
  ])('finds no cause for a healthy host that %s', (_, facts) => {
    expect(hostCauseOf(facts())).toBeUndefined()
  })

  test('puts being out of service before health, and health before the image', () => {
    const codeOf = (ledger: Group, changes: object) => hostCauseOf(factsOf(ledger, changes))?.code
    expect(codeOf(drained(), { ...FAILING, status: 'failed' })).toBe('down')
    expect(codeOf(drained(), FAILING)).toBe('drained')
    expect(codeOf(onV2(), FAILING)).toBe('unhealthy')
  })

  test("prefers the host's own words", () => {
    const report = { ...REPORT, reason: '500 from /healthz', explanation: 'waiting for a window' }
    expect(problemText(hostCauseOf(factsOf(onV2(), FAILING, { report })))).toBe('500 from /healthz')
    expect(problemText(hostCauseOf(factsOf(onV2(), WAITING, { report })))).toBe('it runs v1: waiting for a window')
  })

  test('does not advise undraining a host that reports a drain because it is leaving', () => {
    const facts = factsOf(onV2(), { drained: 'leaving' })
    expect(problemText(hostCauseOf(facts))).toBe('the host is drained: leaving')
    expect(standingOf(facts).state).toBe('converging')
  })
})

test.each([
  ['down', { status: 'left' }, 'has left', 'fleetctl node write-off n0 --reason gone'],
  [
    'down',
    { status: 'failed', isWrittenOff: true },
    'is down and was written off (declared lost)',
    'fleetctl force-leave n0',
  ],
  ['rebooting', { permit: { token: 7, kind: 'reboot' } }, 'holds permit 7 for a reboot', undefined],
  ['unhealthy', FAILING, 'fails its checks', 'fleetctl status'],
  [
    'unhealthy',
    { layers: [{ health: 'failing', state: 'starting' }] },
    'was still starting at its last health report',
    'fleetctl status',
  ],
])('a host that holds up others has the API code "%s" and a remedy (%#)', (cause, changes, problem, command) => {
  const diagnosis = diagnoseHost(memberWith(changes), [])
  expect(diagnosis).toEqual({ node: N0, name: 'n0', cause, problem, command, remedy: expect.stringMatching(/\w/) })
})

/** Collects what each command says about n0, from one ledger and one member list. The page shows the API's texts. */
async function surfacesOf({ value }: Group, changes: object, others: object[] = []) {
  const member = memberWith(changes)
  const members = [member, ...others]
  const state = { value, members, now: () => NOW, plan: knownPlans, statusOf: () => ({}), blockersOf: () => undefined }
  const peers = { manifest: async () => undefined, report: async () => null }
  const lookup = { find: () => member, named: () => members }
  const explain = createExplanations({
    network: { self: N0, serve() {} },
    ledger: { known: () => value, plans: { get: knownPlans } },
    statusIn: () => ({}),
    members: lookup,
    layers: member.layers.map(each => ({
      name: each.layer,
      status: () => each,
      isGone: () => false,
      missingImage: () => undefined,
      explain: () => 'idle',
    })),
    drains: { report: () => null },
  })
  const { app, involved } = await observeLayer('app', state, peers, { asks: 'off-target' })
  const layer = divergenceOf(app, involved)
  const ledgers = [{ group: 'web', ledger: { ...value, permits: [] } }]
  const [finding] = TARGETS.inspect({
    info: member,
    members,
    ledgers,
    rollouts: [],
    releases: [],
    targets: { layers: [layer] },
  })
  const { problem, remedy } = diagnoseHost(serviceFactsOf(N0, app, lookup), members)
  return {
    status: (await appStatuses(state, { app: 'app' }, peers))[0].hosts[0].problem,
    divergence: `${layer.stragglers[0].reason} ${layer.stragglers[0].remedy}`,
    doctor: `${finding?.what} ${finding?.run}`,
    explain: (await explain(N0)).map(({ text }) => text).join('; '),
    blocker: `${problem} ${remedy}`,
  }
}

describe('the commands agree', () => {
  const NAMESAKE = memberWith({ id: NODES[5], status: 'failed', layers: [] })

  test.each([
    ['is drained', 'fleetctl node undrain n0', drained, []],
    ['is drained', `fleetctl node undrain ${N0}`, drained, [NAMESAKE]],
    ['was written off, and gets no updates or traffic', 'fleetctl node readmit n0', writtenOff, []],
  ])('that a host %s, and suggest "%s"', async (text, command, ledger, others) => {
    for (const [surface, output] of Object.entries(await surfacesOf(ledger(), {}, others))) {
      expect(output, surface).toContain(text)
      expect(output, surface).toContain(command)
    }
  })

  test.each([
    ['is down', onV2, 'failed'],
    ['is away', onV2, 'away'],
    ['is down and holds permit', drained, 'failed'],
    ['is down and was written off', writtenOff, 'failed'],
  ])('that a host %s', async (text, ledger, status) => {
    const { doctor: _, ...surfaces } = await surfacesOf(ledger(), { status })
    for (const [surface, output] of Object.entries(surfaces)) expect(output, surface).toContain(text)
  })

  test('on the way out of an aborted rollout', async () => {
    const { blocker: _, ...surfaces } = await surfacesOf(aborted(), { layers: [running('v2')] })
    for (const [surface, output] of Object.entries(surfaces))
      expect(output, surface).toContain('fleetctl rollout undo --group web --app app')
  })
})

test('rollout explain starts with what an outdated fleetd has refused', async () => {
  const { explain } = await surfacesOf(onV2(), { needsUpgrade: { reason: 'refused plan 3' } })
  expect(explain).toMatch(/^the host's fleetd is too old: it refused plan 3; upgrade fleetd on that host; /)
})

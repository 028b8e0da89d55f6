import { describe, expect, test } from 'vitest'
import { millis } from '../../../protocol/index.ts'
import { appState, decodeValue, encodeValue, nextMove } from '../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../ledger/fixtures.ts'
import { FORMAT, labels, view } from '../ledger/formats.ts'
import { group } from '../ledger/group.ts'

const OUTSIDER = NODES[6]!
const RACK_B = { select: [['rack', 'b']] as [string, string][] }

/**
 * Returns the next action of a host that runs `version`. The host is not in rack b. By default, it is not in any roster
 * either.
 */
function moveOf(ledger: ReturnType<typeof group>, version: string | null, rest = {}) {
  const { node = OUTSIDER } = rest as { node?: typeof OUTSIDER }
  return nextMove({
    now: NOW,
    node,
    rosterId: node,
    host: labels,
    removable: false,
    current: version === null ? null : image(version),
    app: appState(decodeValue(encodeValue(ledger.value)), 'app', knownPlans),
    plans: knownPlans,
    reinstall: null,
    consent: null,
    failing: false,
    ...rest,
  })
}
const goesTo = (version: string, rest = {}) => ({
  type: 'replace',
  wanted: { image: image(version), converges: true, open: true, ...rest },
})
const stays = (reason: RegExp) => ({ type: 'nothing', reason: expect.stringMatching(reason) })
const waits = (reason: RegExp) => ({ wanted: { open: false, waitingFor: expect.stringMatching(reason) } })

describe('a host that the plan does not list', () => {
  test('converges to the target image even after the plan has expired', () => {
    const ledger = group().roll('v1').roll('v2')
    expect(moveOf(ledger, 'v1')).toMatchObject(goesTo('v2', { kind: 'replace' }))
    expect(moveOf(ledger, 'v1', { now: millis(NOW + 1e11) })).toMatchObject(goesTo('v2'))
    expect(moveOf(ledger, 'v2')).toMatchObject(stays(/generation 2 is done/))
  })

  test('reverts to the previous image whether the undo is in progress or finished', () => {
    const ledger = group().roll('v1').roll('v2').order('undo')
    expect(moveOf(ledger, 'v2')).toMatchObject(goesTo('v1', { kind: 'revert' }))
    expect(moveOf(ledger.finish(), 'v2')).toMatchObject(goesTo('v1', { kind: 'revert' }))
    expect(moveOf(ledger, 'v0')).toMatchObject(goesTo('v1', { kind: 'replace' }))
  })

  test('a host waits for the active rollout to finish before updating, unless it is unhealthy', () => {
    const ledger = group().roll('v1').start('v2', { canary: 1 })
    expect(moveOf(ledger, 'v1')).toMatchObject(stays(/will update after the rollout finishes/))
    expect(moveOf(ledger, 'v1', { failing: true })).toMatchObject(goesTo('v2', { failing: true }))
  })

  test('an outdated host still catches up after many app restarts and many rollouts of other layers', () => {
    const ledger = group().roll('v1').roll('v2')
    for (let count = 0; count < 20; count++) ledger.roll('v2', { purpose: 'restart', select: undefined })
    for (let count = 0; count < 40; count++) ledger.roll(`other-${count}`, { layer: 'other' })
    expect(moveOf(ledger, 'v1')).toMatchObject(goesTo('v2'))
    if (FORMAT === 'legacy') expect(ledger.value.older!.length).toBeLessThanOrEqual(3)
  })

  test('keeps its image if fleetd 0.1 has pruned the record of which hosts the newer image is for', () => {
    const ledger = group('legacy').roll('v1').roll('v2')
    for (let count = 0; count < 20; count++) ledger.roll(`other-${count}`, { layer: 'other' })
    const { older: _, ...value } = ledger.value
    expect(moveOf(ledger, 'v1', { app: appState(value, 'app', knownPlans) })).toMatchObject(
      stays(/no longer records which hosts/),
    )
  })

  test('a host still running a rolled-back image does not skip required intermediate images', () => {
    const lineage = ['v1', 'v2', 'v4'].map(version => ({ image: image(version), version, barrier: version !== 'v2' }))
    const ledger = group().roll('v1').roll('v2').roll('v3').order('undo').finish().roll('v4').roll('v5', { lineage })
    expect(moveOf(ledger, 'v3')).toMatchObject(goesTo('v4', { passing: true }))
    expect(moveOf(ledger, 'v4')).toMatchObject(goesTo('v5', { passing: false }))
  })

  test('reinstalls an image marked as tainted, even while another layer is being rolled out', () => {
    const reinstall = { reason: 'drift', due: true, ordered: false }
    const ledger = group().roll('v1')
    expect(moveOf(ledger, 'v1', { reinstall })).toMatchObject(goesTo('v1', { kind: 'renew' }))
    expect(moveOf(ledger.start('os', { layer: 'base' }), 'v1', { reinstall })).toMatchObject(
      goesTo('v1', { kind: 'renew' }),
    )
  })
})

test.each([
  ['scale', { placement: null }, false, 'already'],
  ['scale', { placement: null }, true, 'replace'],
  ['restart', { purpose: 'restart', placement: null }, false, 'replace'],
  ['a rollout of the same image', {}, false, 'replace'],
] as const)('%s and a hotfix (%j, expired: %s): %s', (_, change, due, type) => {
  const reinstall = { reason: 'hotfix: by hand', due, ordered: due }
  expect(moveOf(group().roll('v1').start('v1', change), 'v1', { node: NODES[0], reinstall })).toMatchObject({ type })
})

describe('conditions that block convergence', () => {
  test('a host that the latest plan does not select installs its image only if an earlier plan assigned it', () => {
    expect(moveOf(group().roll('v1').roll('v2', RACK_B), 'v1')).toMatchObject(stays(/does not select this node/))
    expect(moveOf(group().roll('v1').roll('v2').roll('v2', RACK_B), 'v1')).toMatchObject(goesTo('v2'))
  })

  test('an unselected host keeps its image after a later plan for all hosts is rolled back', () => {
    const ledger = group().roll('v1').roll('v2', RACK_B).start('v3').step(NODES[0]!, 'rolledback')
    expect(view(ledger.value).phase).toBe('rolled-back')
    expect(moveOf(ledger, 'v1')).toMatchObject(stays(/does not select this node/))
  })

  test('a plan created by fleetd 0.1 applies only to the hosts that it lists', () => {
    const ledger = group().roll('v1', { select: undefined }).roll('v2', { select: undefined })
    expect(moveOf(ledger, 'v1')).toMatchObject(stays(/plan 2 applies only to the hosts that it lists/))
    expect(moveOf(ledger.order('undo').finish(), 'v2')).toMatchObject(stays(/plan 1 applies only to/))
  })

  test("after an abort, hosts keep their current image until the layer's next plan or an undo", () => {
    const aborted = () => group().roll('v1').start('v2').step(NODES[0]!).order('abort')
    for (const version of ['v0', 'v2']) expect(moveOf(aborted(), version)).toMatchObject(stays(/was aborted/))
    expect(moveOf(aborted().roll('os', { layer: 'base' }), 'v2')).toMatchObject(stays(/was aborted/))
    expect(moveOf(aborted().order('undo').finish(), 'v2')).toMatchObject(goesTo('v1'))
    expect(moveOf(aborted().start('v3').step(NODES[1]!, 'rolledback'), 'v2')).toMatchObject(goesTo('v1'))
  })

  test('after an undo is aborted, outdated hosts do not catch up until the next rollout ends', () => {
    const ledger = group('per-app').roll('v1').roll('v2').order('undo').order('abort')
    expect(moveOf(ledger, 'v0')).toMatchObject(stays(/was aborted/))
    expect(moveOf(ledger.start('v3').step(NODES[1]!, 'rolledback'), 'v0')).toMatchObject(goesTo('v2'))
  })

  test('a host keeps an irreversible image from an aborted rollout', () => {
    const ledger = group().roll('v1').start('v2', { reversible: false }).order('abort')
    expect(moveOf(ledger.start('v3').step(NODES[1]!, 'rolledback'), 'v2')).toMatchObject(stays(/irreversible/))
  })

  test("with a legacy ledger, an outdated host waits while another layer's rollout is paused or rolling back", () => {
    const ledger = group('legacy').roll('v1').roll('v2').roll('os1', { layer: 'base' }).start('os2', { layer: 'base' })
    expect(moveOf(ledger.step(NODES[0]!), 'v1')).toMatchObject(goesTo('v2'))
    expect(moveOf(ledger.order('pause'), 'v1')).toMatchObject(waits(/paused/))
    expect(moveOf(ledger.order('undo'), 'v1')).toMatchObject(waits(/to roll back/))
  })

  test('a host waits for the maintenance window and for operator consent', () => {
    const windows = [{ cron: '0 0 1 1 *', duration: 60_000, zone: 'UTC' }]
    expect(moveOf(group().roll('v1').roll('v2', { windows }), 'v1')).toMatchObject(waits(/maintenance window/))
    const consent = { until: millis(0), plan: null, ask: 'fleetctl node consent' }
    expect(moveOf(group().roll('v1').roll('v2'), 'v1', { consent })).toMatchObject(waits(/consent/))
  })

  test('an outdated host does not install a denylisted image unless the rollout was forced', () => {
    const ledger = group().roll('v1').roll('v2').start('v2').step(NODES[0]!, 'rolledback')
    expect(moveOf(ledger, 'v1')).toMatchObject(stays(/has failed in this group/))
    expect(moveOf(ledger.roll('v2', { force: true }), 'v1')).toMatchObject(goesTo('v2'))
  })

  test('a returning host keeps its image if the host that took its place in the rollout failed to update', () => {
    const ledger = group().roll('v1').start('v2', { maxFailed: 2 }).step(OUTSIDER, 'rolledback', NODES[0]).finish()
    expect(moveOf(ledger, 'v1', { node: NODES[0] })).toMatchObject(stays(/took its place/))
  })

  test("a host that failed an app's first rollout reports that it has no image to roll back to", () => {
    const ledger = group().start('v1', { maxFailed: 1 }).step(NODES[0]!, 'rolledback')
    expect(moveOf(ledger, 'v1', { node: NODES[0] })).toMatchObject(stays(/failed in generation 1 .*no previous image/))
  })

  test('a host that failed in a completed rollout does not retry the image', () => {
    const ledger = group().roll('v1').start('v2', { maxFailed: 2 }).step(NODES[0]!, 'rolledback').finish()
    expect(moveOf(ledger, 'v1', { node: NODES[0] })).toMatchObject(stays(/failed in generation 2/))
  })
})

test.each([
  ['in progress', 'v1', ledger => ledger],
  ['paused', 'v1', ledger => ledger.order('pause')],
  ['aborted', 'v1', ledger => ledger.order('abort')],
  ['rolled back', 'v1', ledger => ledger.step(NODES[0]!, 'rolledback')],
  ['done', 'v2', ledger => ledger.finish()],
] as [string, string, (ledger: ReturnType<typeof group>) => ReturnType<typeof group>][])(
  'if the rollout from v1 to v2 is %s, a new host installs %s even after the plan has expired',
  (_, version, change) => {
    const ledger = change(group().roll('v1').start('v2'))
    expect(moveOf(ledger, null, { now: millis(NOW + 1e11) })).toEqual({ type: 'install', image: image(version) })
  },
)

test('an unhealthy host in the plan updates without waiting for the canary', () => {
  const ledger = group().roll('v1').start('v2', { canary: 1 })
  expect(moveOf(ledger, 'v1', { node: NODES[2] })).toMatchObject(waits(/the canary/))
  expect(moveOf(ledger, 'v1', { node: NODES[2], failing: true })).toMatchObject(goesTo('v2', { converges: false }))
})

test("an outdated host catches up even while another app's rollout is paused or rolling back", () => {
  const ledger = group('per-app').roll('v1').roll('v2').roll('db1', { layer: 'db' }).start('db2', { layer: 'db' })
  expect(moveOf(ledger.step(NODES[0]!).order('pause'), 'v1')).toMatchObject(goesTo('v2'))
  expect(moveOf(ledger.order('undo'), 'v1')).toMatchObject(goesTo('v2'))
})

describe.each([
  ['restart', 'v2', { purpose: 'restart' }],
  ['rollback', 'v1', { purpose: 'rollback' }],
  ['scale', 'v2', { placement: null }],
] as const)('maintenance windows and %s', (command, version, change) => {
  const windows = [{ cron: '0 0 1 1 *', duration: 60_000, zone: 'UTC' }]
  const reinstall = { reason: 'drift', ordered: false, due: true }
  const deployed = () => group().roll('v1').roll('v2', { windows })

  test("the command takes effect outside the last deploy's maintenance window", () => {
    const ledger = deployed().start(version, change)
    expect(moveOf(ledger, 'v2', { node: NODES[0], reinstall })).toMatchObject({ wanted: { open: true } })
    expect(moveOf(ledger, 'v0', { failing: true })).toMatchObject(goesTo(version))
  })

  test('after the command, reinstalls and missed updates wait for the window, but a missed rollback does not', () => {
    const ledger = deployed().roll(version, change)
    expect(moveOf(ledger, version, { reinstall })).toMatchObject(waits(/maintenance window/))
    expect(moveOf(ledger, 'v0')).toMatchObject(command === 'rollback' ? goesTo(version) : waits(/maintenance window/))
    expect(moveOf(ledger.roll('v3'), 'v3', { reinstall })).toMatchObject(goesTo('v3'))
  })
})

import { describe, expect, test } from 'vitest'
import { driftHandlers } from '../../../../daemon/api/routes/drift.ts'
import { awaitedOffline, isOffline, releasesBehind } from '../../../../daemon/rollout/apps/devices.ts'
import { rolloutHosts } from '../../../../daemon/rollout/apps/rollout-hosts.ts'
import { image, knownPlans, NODES } from '../../../rollout/ledger/fixtures.ts'
import { type Group, grant, group } from '../../../rollout/ledger/group.ts'

const [a, b, c] = NODES

test('a device is offline if it is away, or unresponsive and not heard from recently', () => {
  const device = { status: 'alive', heardAt: 0 }
  expect(isOffline({ ...device, status: 'away' }, false, 0)).toBe(true)
  expect(isOffline(device, true, 60_000)).toBe(true)
  expect(isOffline(device, true, 1_000)).toBe(false)
  expect(isOffline(device, false, 60_000)).toBe(false)
  expect(isOffline({ status: 'failed' }, true, 60_000)).toBe(false)
})

test('releasesBehind counts each newer release once and skips rolled-back releases', () => {
  const ledger = group().roll('v1').roll('v2').roll('v2').start('bad').order('undo').start('v3')
  const behind = current => releasesBehind(ledger.app(), knownPlans, current)
  expect(['v3', 'v2', 'v1', 'bad'].map(image).map(behind)).toEqual([0, 1, 2, undefined])
  expect(behind(null)).toBe(3)
})

describe('offline devices that block a rollout', () => {
  /**
   * Returns the offline devices that the rollout is waiting for. `states` lists the state of each of the three hosts,
   * separated by spaces.
   */
  function awaitedIn(ledger: Group, states: string) {
    const stateOf = node => states.split(' ')[NODES.indexOf(node)]
    const find = node =>
      stateOf(node) === 'unlisted'
        ? undefined
        : {
            class: stateOf(node) === 'cloud' ? 'cloud' : 'intermittent',
            status: stateOf(node) === 'away' ? 'away' : 'alive',
          }
    const silent = new Set(NODES.filter(node => stateOf(node) === 'silent'))
    return awaitedOffline(ledger.app(), ledger.plan().body, find, silent)
  }
  const begun = () => group().roll('v1').start('v2').step(a)

  test('lists the devices that a rollout is waiting for only if all of them are offline', () => {
    expect(awaitedIn(begun(), 'online away silent')).toEqual([b, c])
    expect(awaitedIn(begun(), 'online away online')).toEqual([])
  })

  test('lists no devices if the roster includes a cloud host, or if none of its hosts is a known member', () => {
    expect(awaitedIn(begun(), 'cloud away away')).toEqual([])
    expect(awaitedIn(begun(), 'unlisted unlisted unlisted')).toEqual([])
  })

  test('lists a device that holds the only permit if it is "away", but not if it is merely unresponsive', () => {
    expect(awaitedIn(begun().act(grant(b)), 'online silent away')).toEqual([])
    expect(awaitedIn(begun().act(grant(b)), 'online away online')).toEqual([b])
  })

  test('lists the offline devices that still have to roll back', () => {
    expect(awaitedIn(begun().order('undo'), 'away online online')).toEqual([a])
  })
})

describe('a device that updates under a local plan', () => {
  const status = { layer: 'app', digest: image('v2'), version: 'v2', state: 'running' }
  const device = {
    id: a,
    name: 'ship',
    group: 'web',
    class: 'intermittent',
    status: 'alive',
    tags: {},
    features: ['releases'],
    layers: [status],
  }
  const { signal } = new AbortController()

  test.each([
    ['verifying', ['fetching', 'checking']],
    ['running', []],
  ])('shows no "waiting" stage, and no stages once it has updated (layer state: %s)', async (state, stages) => {
    const ledger = group().roll('v1').start('v2')
    const plan = { ...ledger.plan(), body: { ...ledger.plan().body, coordination: 'local' as const } }
    const steps = ['fetching', 'waiting', 'checking'].map(stage => ({ stage }))
    const report = async () => ({ plan: plan.id, status: { ...status, state }, progress: { steps, failure: null } })
    const lookup = { peers: { report }, find: () => device, now: () => 0 }
    const [host] = await rolloutHosts(ledger.app(), plan, lookup as never, signal)
    expect(host.steps.map(({ stage }) => stage)).toEqual(stages)
  })

  test("an offline device is up to date if it runs its own plan's release, though the group's is older", async () => {
    const rollouts = {
      groups: { read: async () => null, known: () => group().roll('v1').value },
      localLedgers: () => new Map([['app', { value: group().roll('v1').roll('v2').value, plans: knownPlans }]]),
      plans: { get: knownPlans },
      rollouts: {},
      appPeers: { manifest: async () => undefined, report: async () => null },
    }
    const cluster = { network: { self: a }, trust: { demand() {} }, members: () => ({ members: () => [device] }) }
    const { layers } = await driftHandlers({ cluster, rollouts } as never)['GET /v1/divergence']({}, signal)
    expect(layers).toMatchObject([{ wanted: { digest: image('v2') }, stragglers: [] }])
  })
})

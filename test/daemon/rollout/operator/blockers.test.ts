import { expect, test } from 'vitest'
import { createMemberDirectory } from '../../../../daemon/cluster/members/directory.ts'
import { rolloutBlockers } from '../../../../daemon/rollout/operator/blockers.ts'
import { remediesOf, statusOf } from '../../../../daemon/rollout/operator/status.ts'
import { type Plan, seededRandom } from '../../../../protocol/index.ts'
import { appState, type LedgerAction } from '../../../../rollout/index.ts'
import { image, later, NODES, NOW, plan } from '../../../rollout/ledger/fixtures.ts'
import { applied, ledgerWith } from '../../../rollout/ledger/formats.ts'

const SERVING = [{ layer: 'app', health: 'passing', state: 'running' }]
const FAILED = { status: 'failed' }
const FAILING = { layers: [{ layer: 'app', health: 'failing', state: 'running' }] }
const OVERDUE = later(10_000)
const grant = (at: number): LedgerAction => ({ type: 'grant', node: NODES[at]!, zone: 'a', unavailable: [], now: NOW })

/** Starts a rollout to three of four members (n0 to n2) with a budget of one. `changes` overrides members by index. */
function rollout(
  changes: Record<number, object>,
  actions: LedgerAction[] = [],
  body: Partial<Plan> = {},
  now = OVERDUE,
) {
  const signed = plan({ roster: NODES.slice(0, 3), maxUnavailable: 1, ...body })
  const app = appState(
    applied(
      ledgerWith(body.previous ? { app: body.previous } : {}),
      { type: 'start', plan: signed, now: NOW },
      ...actions,
    ),
    signed.body.layer,
  )
  const all = NODES.slice(0, 4).map((id, at) => ({
    id,
    name: `n${at}`,
    group: 'web',
    zone: 'a',
    status: 'alive',
    health: 'passing',
    replaces: null,
    layers: SERVING,
    drained: null,
    ...changes[at],
  }))
  const members = createMemberDirectory(seededRandom(1))
  members.attach({ members: () => all, find: (node: string) => all.find(({ id }) => id === node) } as never)
  const message = rolloutBlockers({ app, plan: signed.body, members, now })?.message
  return {
    message,
    remedies: remediesOf(app, () => signed, String, message !== undefined),
    status: statusOf(app, signed, node => node),
  }
}

test('does not report the rollout as blocked while some host can still update', () => {
  expect(rollout({}).message).toBeUndefined()
  expect(rollout({ 3: FAILED }, [], { maxUnavailable: 2 }).message).toBeUndefined()
  expect(rollout({ 3: FAILED }, [grant(0)], { maxUnavailable: 2 }).message).toBeUndefined()
  expect(rollout({ 0: FAILING, 3: FAILED }).message).toBeUndefined()
  expect(rollout({ 0: { layers: [] }, 3: FAILED }).message).toBeUndefined()
})

test('reports that an unhealthy host outside the rollout is using up the disruption budget', () => {
  expect(rollout({ 3: FAILING }).message).toContain('the budget of 1 is used up: n3 fails its checks')
})

test('reports a host that blocks the rollout because it failed while holding a permit', () => {
  expect(rollout({ 0: FAILED }, [grant(0)]).message).toContain('n0 is down and holds permit 1')
  expect(rollout({ 0: FAILED }, [grant(0)], { roster: [NODES[0]!], maxUnavailable: 2 }).message).toContain(
    'the rollout is waiting for hosts that are out of service: n0 is down and holds permit 1',
  )
})

test('reports a failed host as a blocker only if it runs the app', () => {
  expect(rollout({ 3: FAILED }).message).toContain('n3 is down')
  expect(rollout({ 3: { ...FAILED, layers: [{ layer: 'db' }] } }).message).toBeUndefined()
})

test("reports a failed host that uses up its zone's disruption budget", () => {
  const zones = { cap: 1, names: ['a'], of: [0, 0, 0] }
  expect(rollout({ 3: FAILED }, [], { maxUnavailable: 2, zones }).message).toContain('1 per zone is used up: n3')
})

test('suggests a write-off by node id when the host name is ambiguous', () => {
  expect(rollout({ 0: FAILED, 3: { name: 'n0' } }, [grant(0)]).message).toContain(`write-off ${NODES[0]} `)
})

test('counts a host once in the status even if it is written off after its update', () => {
  const updated: LedgerAction = { type: 'release', node: NODES[0]!, token: 1, outcome: 'ok', reason: '', now: NOW }
  const writeOff = (at: number): LedgerAction => ({ type: 'write-off', node: NODES[at]!, reason: '', now: NOW })
  const { status } = rollout({}, [grant(0), updated, writeOff(0), writeOff(1)])
  expect(status).toMatchObject({ total: 3, ok: 1, failed: 0, pending: 1, writtenOff: 1 })
})

const order = (type: string, reason = ''): LedgerAction => ({ type, reason, now: NOW }) as LedgerAction
const STALL = { ...order('stall', 'nothing has moved'), now: NOW + 86_400_000 } as LedgerAction

test.each([
  ['paused', [order('pause')], {}, ['resume', 'undo', 'abort']],
  ['paused, and irreversible', [order('pause')], { reversible: false }, ['resume', 'abort']],
  ['stalled', [STALL], {}, ['explain', 'resume', 'undo', 'abort']],
  ['running', [], {}, []],
])('suggests only the applicable commands for a rollout that is %s', (_state, actions, body, verbs) => {
  const { remedy = [], alternatives = [] } = rollout({}, actions, { previous: image('old'), ...body }).remedies
  expect([remedy, alternatives].flat().map(({ command }) => command.split(' ')[2])).toEqual(verbs)
})

test('does not suggest a rollout command when a failed host has stalled the rollout', () => {
  expect(rollout({ 3: FAILED }, [STALL]).remedies.remedy).toBeUndefined()
})

test('reports a host that is booting a new system as rebooting, not down', () => {
  const layers = [{ layer: 'app', state: 'starting', wholeHost: true }]
  expect(rollout({ 0: { ...FAILED, layers } }, [grant(0)]).message).toContain(
    'n0 is rebooting into a different system image and holds permit 1 (wait for the host to finish rebooting or,',
  )
})

test.each([
  ['restarts its daemon for an upgrade', 'agent', {}],
  ['boots a new system', 'app', { wholeHost: true }],
])('advises a write-off of a host that %s only once it is overdue', (_, layer, more) => {
  const host = { 0: { ...FAILED, layers: [{ layer, state: 'starting', ...more }] } }
  expect(rollout(host, [grant(0)], { layer }, later(9_999)).message).toBeUndefined()
  expect(rollout(host, [grant(0)], { layer }, OVERDUE).message).toContain('write-off n0')
})

test('reports at once a host that fails during the update of an app', () => {
  expect(rollout({ 0: FAILED }, [grant(0)], {}, NOW).message).toContain('n0 is down and holds permit 1')
})

test('does not advise repairing a host whose last report says that its app is starting', () => {
  const starting = { layer: 'app', health: 'failing', state: 'starting' }
  expect(rollout({ 3: { layers: [starting] } }).message).toContain('n3 was still starting at its last health report')
  const both = [...FAILING.layers, { ...starting, layer: 'db' }]
  expect(rollout({ 3: { layers: both } }).message).toContain('n3 fails its checks')
})

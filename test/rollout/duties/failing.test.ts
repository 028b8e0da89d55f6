import { expect, test } from 'vitest'
import { type NodeId, RUNS_RELEASES } from '../../../protocol/index.ts'
import { failover } from '../../../rollout/duties/failover.ts'
import { isRefusal } from '../../../rollout/index.ts'
import { image, knownPlans, NODES } from '../ledger/fixtures.ts'
import { group, placedOn } from '../ledger/group.ts'
import { member, TestVoter } from './voter.ts'

const otherVoter = NODES[1]!
const [a, b, c, d] = NODES.slice(3, 7).toSorted() as [NodeId, NodeId, NodeId, NodeId]
const [FAILOVER_MS, PROOF_MS, DEADLINE_MS] = [60_000, 10_000, 300_000]

/** Runs the duty against the real reducer. The app may run on a to d, and starts with healthy replicas on `hosts`. */
function fleet(hosts: NodeId[], placement: object = {}, requirements: object = {}) {
  const shape = placedOn(...hosts)
  const ledger = group().roll('v1', {
    ...shape,
    deadline: DEADLINE_MS,
    placement: { ...shape.placement!, ...placement },
  })
  const create = (): TestVoter => {
    const created = new TestVoter([failover], {
      requirements: { of: () => ({ memory: 0, ...requirements }), plans: knownPlans },
    })
    created.answer = action => {
      const value = ledger.attempt(action)
      if (isRefusal(value)) throw new Error(value.reason)
      ledger.value = value
      created.input({ type: 'ledger', value, plans: knownPlans })
      return { type: 'committed', value } as never
    }
    return created
  }
  let acting = create()
  acting.members = [
    ...NODES.slice(0, 3).map(id => member(id, { features: member(id).features.filter(f => f !== RUNS_RELEASES) })),
    ...[a, b, c, d].map(id => member(id)),
  ]
  const self = {
    ledger,
    list(node: NodeId, change: object) {
      acting.list(node, change)
      return self
    },
    has: (node: NodeId, health: string, rest: object = {}) =>
      self.list(node, { layers: [{ layer: 'app', digest: image('v1'), state: 'running', health, ...rest }] }),
    fails: (node: NodeId) => self.has(node, 'failing'),
    serves: (node: NodeId) => self.has(node, 'passing'),
    goesDown: (node: NodeId) => self.list(node, { status: 'failed', since: acting.now }),
    /** Returns the assignment after that time. */
    after(ms: number) {
      acting.observe(ledger.value).wait(ms)
      return ledger.app().assignment
    },
    restartVoter() {
      acting = Object.assign(create(), { members: acting.members })
    },
  }
  for (const node of hosts) self.serves(node)
  self.after(FAILOVER_MS)
  return self
}

test('a failing replica gets a replacement after the failover time, and stops once that has served for a while', () => {
  const app = fleet([a]).fails(a)
  expect(app.after(FAILOVER_MS)).toEqual([a])
  expect(app.after(500)).toEqual([a, b])
  expect(app.serves(b).after(PROOF_MS)).toEqual([a, b])
  expect(app.after(500)).toEqual([b])
  expect(app.ledger.app().failedOn).toEqual([a])
  app.after(10 * FAILOVER_MS)
  expect(app.ledger.app().failedOn).toEqual([])
})

test.each([
  ['stays after two short failures', 2, [a]],
  ['moves after the third', 3, [a, b]],
])('a replica %s', (_, exits, assignment) => {
  const app = fleet([a])
  for (let exit = 0; exit < exits; exit++) {
    app.fails(a).after(1_000)
    app.serves(a).after(2 * FAILOVER_MS)
  }
  expect(app.after(0)).toEqual(assignment)
})

test('failures that are far apart do not add up', () => {
  const app = fleet([a])
  for (let exit = 0; exit < 5; exit++) {
    app.fails(a).after(FAILOVER_MS / 2)
    expect(app.serves(a).after(11 * FAILOVER_MS)).toEqual([a])
  }
})

test('replicas leave hosts that are in a boot loop, even if none serves steadily', () => {
  const app = fleet([a, b])
  for (let boot = 0; boot < 2; boot++) {
    expect(app.list(a, { status: 'alive' }).list(b, { status: 'alive' }).after(40_000)).toEqual([a, b])
    app.goesDown(a).goesDown(b).after(30_000)
  }
  expect(
    app
      .serves(c)
      .serves(d)
      .after(2 * PROOF_MS),
  ).toEqual([c, d])
})

test('reboots under a permit are no boot loop', () => {
  const app = fleet([a])
  for (let boot = 0; boot < 3; boot++) {
    app.ledger.act({ type: 'grant', node: a, zone: 'z', unavailable: [], reboot: 'agent' })
    app.goesDown(a).after(20_000)
    app.list(a, { status: 'alive' }).ledger.release(a)
    expect(app.after(FAILOVER_MS)).toEqual([a])
  }
})

test('one replica that fails everywhere tries two hosts, whichever voter acts, and gives each its time to start', () => {
  const app = fleet([a]).fails(a)
  expect(app.after(2 * FAILOVER_MS)).toEqual([a, b])
  expect(app.fails(b).after(DEADLINE_MS)).toEqual([a, b])
  expect(app.after(2_000)).toEqual([a, c])
  app.restartVoter()
  expect(app.fails(c).after(2 * DEADLINE_MS)).toEqual([a, c])
  expect(
    app
      .serves(a)
      .serves(c)
      .after(2 * PROOF_MS),
  ).toEqual([c])
})

test('a replica that recovers stays, if its replacement does not work', () => {
  const app = fleet([a]).fails(a)
  expect(app.after(2 * FAILOVER_MS)).toEqual([a, b])
  expect(
    app
      .fails(b)
      .serves(a)
      .after(DEADLINE_MS + 1_000),
  ).toEqual([a])
  app.list(b, { layers: [] })
  expect(app.fails(a).after(2 * FAILOVER_MS)).toEqual([a, c])
})

test('replicas that all fail stay, and one moves only when it is the last to fail', () => {
  const app = fleet([a, b]).fails(a).fails(b)
  expect(app.after(2 * DEADLINE_MS)).toEqual([a, b])
  expect(app.serves(b).after(FAILOVER_MS)).toEqual([a, b])
  expect(app.after(1_000)).toEqual([a, b, c])
})

test('an exclusive app is never assigned to two hosts', () =>
  expect(
    fleet([a], { exclusive: true })
      .fails(a)
      .after(2 * FAILOVER_MS),
  ).toEqual([b]))

test('a host on which the app has failed still takes over if no other is left', () => {
  const app = fleet([a]).list(c, { drained: 'x' }).list(d, { drained: 'x' }).fails(a)
  app.after(2 * FAILOVER_MS)
  expect(app.serves(b).after(2 * PROOF_MS)).toEqual([b])
  expect(app.goesDown(b).after(FAILOVER_MS + 500)).toEqual([a])
})

test.each<[string, () => ReturnType<typeof fleet>]>([
  ['it has data', () => fleet([a]).has(a, 'failing', { data: { since: 0 } })],
  ['it may write to a path of its host', () => fleet([a], {}, { writesToHost: true }).fails(a)],
  ['its failover is never', () => fleet([a], { failover: null }).fails(a)],
  ['it fails over to a snapshot', () => fleet([a], { exclusive: true, fromSnapshot: true }).fails(a)],
  ['it must not run again', () => fleet([a], {}, { runsOnce: true }).fails(a)],
  ['its checks have no result yet', () => fleet([a]).has(a, 'unknown')],
  [
    'its host has a hotfix',
    () =>
      fleet([a])
        .fails(a)
        .list(a, { taint: ['hotfix'] }),
  ],
  [
    'a voter is too old',
    () =>
      fleet([a])
        .fails(a)
        .list(otherVoter, { features: ['app-ledger', 'moves'] }),
  ],
])('a replica stays if %s', (_, prepare) => expect(prepare().after(2 * DEADLINE_MS)).toEqual([a]))

test('a replica stays during a rollout, which deals with its failure', () => {
  const app = fleet([a]).fails(a)
  app.ledger.start('v2', { roster: [a] })
  expect(app.after(2 * DEADLINE_MS)).toEqual([a])
})

test('the ledger refuses a move that was decided before another failure was recorded', () => {
  const { ledger } = fleet([a])
  const { placement } = ledger.app()
  const late = {
    type: 'assign',
    app: 'app',
    placement,
    from: [a],
    to: [a, b],
    failedOn: { from: [], to: [a] },
  } as const
  ledger.act({ ...late, to: [a], failedOn: { from: [], to: [a, b] } })
  expect(ledger.attempt(late)).toMatchObject({ refused: 'stale' })
})

test('a replica that has stayed stopped after the app was started is replaced', () => {
  const app = fleet([a]).has(a, 'passing', { completed: 'stopped' })
  expect(app.after(FAILOVER_MS + 500)).toEqual([a, b])
  expect(app.serves(b).after(PROOF_MS + 500)).toEqual([b])
})

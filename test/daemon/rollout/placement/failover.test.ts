import { expect, onTestFinished, test, vi } from 'vitest'
import { compileSelectors } from '../../../../daemon/rollout/host-labels.ts'
import { createFailover } from '../../../../daemon/rollout/placement/failover.ts'
import { RUNS_RELEASES } from '../../../../protocol/index.ts'
import { NODES, NOW } from '../../../rollout/ledger/fixtures.ts'
import { group } from '../../../rollout/ledger/group.ts'
import { quiet } from '../../network/support.ts'

test('clearing the tag pattern cache does not cause a failover', async () => {
  const [first, second] = [NODES[0]!, NODES[1]!]
  const placed = (disk: string) => ({
    placement: { replicas: 1, tags: [['disk', disk]] as [string, string][], hosts: [], failover: 60_000 },
    assignment: [first],
  })
  // Both apps are assigned to the first host, whose disk tag matches `db` but not `app`.
  const { value } = group()
    .roll('v1', placed('hdd'))
    .roll('db1', { layer: 'db', ...placed('ssd') })
  const members = NODES.map(id => ({
    ...{ id, name: id, group: 'web', zone: 'z', status: 'alive', drained: null, features: [RUNS_RELEASES], layers: [] },
    tags: { disk: id === second ? 'hdd' : 'ssd' },
  }))
  const propose = vi.fn(async () => ({ type: 'no-quorum' }))
  propose.mockImplementationOnce(async () => {
    await compileSelectors(Array.from({ length: 5_000 }, (_, at) => [[`tag${at}`, 'x']]))
    await compileSelectors([])
    return { type: 'no-quorum' }
  })
  const directory = { all: () => members, find: (id: string) => members.find(member => member.id === id) }
  const failover = createFailover(
    { network: { self: value.voters[0] }, directory, now: () => NOW, log: quiet } as never,
    { known: () => value, propose } as never,
  )
  onTestFinished(failover.stop)
  failover.observe(value)
  await expect.poll(() => propose.mock.calls.length, { timeout: 20_000 }).toBeGreaterThan(1)
  expect(propose.mock.calls.slice(0, 2).map(([, action]) => action)).toMatchObject([
    { app: 'app', to: [second] },
    { app: 'app', to: [second] },
  ])
})

test("a jump of the voter's clock does not shorten the failover time", async () => {
  const placement = { replicas: 1, tags: [], hosts: [], failover: 8_000 }
  const lost = NODES[1]!
  const { value } = group().roll('v1', { placement, assignment: [lost] })
  const members = NODES.map(id => ({
    ...{ id, name: id, group: 'web', zone: 'z', drained: null, features: [RUNS_RELEASES], layers: [], tags: {} },
    ...{ status: id === lost ? 'failed' : 'alive', since: NOW },
  }))
  const directory = { all: () => members, find: (id: string) => members.find(member => member.id === id) }
  const JUMP_MS = 7_200_000
  const rounds = [0, JUMP_MS, JUMP_MS + 4_000, JUMP_MS + 8_000]
  let elapsed = 0
  const known = () => {
    elapsed = rounds.shift() ?? elapsed
    return value
  }
  const movedAt = await new Promise(resolve => {
    const node = { network: { self: value.voters[0] }, directory, now: () => NOW + elapsed, log: quiet }
    const failover = createFailover(node as never, { known, propose: async () => resolve(elapsed) } as never)
    onTestFinished(failover.stop)
    failover.observe(value)
  })
  expect(movedAt).toBe(JUMP_MS + 8_000)
})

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
    placement: { replicas: 1, tags: [['disk', disk]] as [string, string][], hosts: [], failover: null },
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

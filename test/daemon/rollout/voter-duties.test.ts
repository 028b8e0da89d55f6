import { expect, onTestFinished, test, vi } from 'vitest'
import { compileSelectors } from '../../../daemon/rollout/host-labels.ts'
import { createVoterDuties } from '../../../daemon/rollout/voter-duties.ts'
import { RUNS_RELEASES, seededRandom } from '../../../protocol/index.ts'
import { member } from '../../rollout/duties/voter.ts'
import { knownPlans, NODES, NOW } from '../../rollout/ledger/fixtures.ts'
import { group } from '../../rollout/ledger/group.ts'
import { quiet } from '../network/support.ts'

const nodeWith = (parts: object) =>
  ({
    network: { self: NODES[0] },
    documents: { onPolicyChange: () => {} },
    trust: { authority: () => undefined },
    now: () => NOW,
    random: seededRandom(1),
    log: quiet,
    ...parts,
  }) as never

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
    id,
    name: id,
    group: 'web',
    zone: 'z',
    status: 'alive',
    drained: null,
    features: [RUNS_RELEASES],
    layers: [],
    tags: { disk: id === second ? 'hdd' : 'ssd' },
  }))
  const propose = vi.fn(async () => ({ type: 'no-quorum' }))
  propose.mockImplementationOnce(async () => {
    await compileSelectors(Array.from({ length: 5_000 }, (_, at) => [[`tag${at}`, 'x']]))
    await compileSelectors([])
    return { type: 'no-quorum' }
  })
  const directory = { all: () => members, find: (id: string) => members.find(member => member.id === id) }
  const duties = createVoterDuties(nodeWith({ directory }), { plans: { get: knownPlans }, propose } as never)
  onTestFinished(duties.stop)
  duties.observe(value)
  await expect.poll(() => propose.mock.calls.length, { timeout: 20_000 }).toBeGreaterThan(1)
  expect(propose.mock.calls.slice(0, 2).map(([, action]) => action)).toMatchObject([
    { app: 'app', to: [second] },
    { app: 'app', to: [second] },
  ])
})

test('a new policy starts the reclaiming of a lost host, which is retried after an error, and audited', async () => {
  const { value } = group().roll('v1')
  const lost = NODES[3]!
  const members = NODES.map(id => member(id, id === lost ? { status: 'failed', name: 'web-04' } : {}))
  const [dismiss, note, onPolicyChange] = [vi.fn(), vi.fn(), vi.fn()]
  const find = (id: string) => members.find(each => each.id === id)
  const web: { reclaimAfter?: number } = {}
  const node = nodeWith({
    directory: { all: () => members, find, members: () => ({ dismiss }) },
    documents: { onPolicyChange },
    trust: { authority: () => ({ policy: { groups: { web } } }) },
    audit: { note },
  })
  const propose = vi.fn(async () => ({ type: 'committed', value })).mockRejectedValueOnce(new Error('no route'))
  const duties = createVoterDuties(node, { plans: { get: knownPlans }, known: () => value, propose } as never)
  onTestFinished(duties.stop)
  duties.observe(value)
  web.reclaimAfter = 0
  onPolicyChange.mock.calls[0]![0]()
  await expect.poll(() => dismiss.mock.calls[0], { timeout: 20_000 }).toEqual([lost, false])
  expect(propose).toHaveBeenNthCalledWith(2, 'web', expect.objectContaining({ type: 'reclaim' }), expect.anything())
  expect(note.mock.calls[0]).toMatchObject([{ subject: lost, text: expect.stringContaining('reclaimed web-04') }])
})

import { expect, test } from 'vitest'
import { draftPlacement } from '../../../../daemon/rollout/placement/draft.ts'
import { RUNS_RELEASES } from '../../../../protocol/index.ts'
import { NODES, NOW } from '../../../rollout/ledger/fixtures.ts'
import { labels } from '../../../rollout/ledger/formats.ts'
import { group, placedOn } from '../../../rollout/ledger/group.ts'

const MEMBER = { group: 'web', zone: 'z', status: 'alive', drained: null, features: [RUNS_RELEASES], layers: [] }

test('redeploying an undeployed app reuses its former host, unless the plan removes the placement', async () => {
  const { placement, assignment } = placedOn(NODES[2]!)
  const ledger = group().roll('v1', placedOn(NODES[2]!)).roll('app:undeployed')
  const members = NODES.map(id => ({ ...MEMBER, id, name: id }) as never)
  const view = { value: ledger.value, members, labelsOf: () => labels, now: NOW, watchingSince: NOW }
  for (const wanted of [undefined, placement])
    expect(await draftPlacement(view, ledger.app(), wanted)).toEqual({
      change: { placement, assignment },
      hosts: new Set(assignment),
    })
  expect(await draftPlacement(view, ledger.app(), null)).toEqual({ change: { placement: null }, hosts: new Set(NODES) })
})

test('a replica pinned to a host that has left the fleet moves only when a plan names another host', async () => {
  const [gone, other] = [NODES[0]!, NODES[1]!]
  const placement = { replicas: 1, tags: [], hosts: ['db1'], failover: null }
  const ledger = group().roll('v1', { ...placedOn(gone), placement })
  const members = [{ ...MEMBER, id: other, name: 'db2' } as never]
  const labelsOf = () => ({ ...labels, name: 'db2' })
  const view = { value: ledger.value, members, labelsOf, now: NOW, watchingSince: NOW }
  expect((await draftPlacement(view, ledger.app(), undefined)).change).toEqual({})
  await expect(draftPlacement(view, ledger.app(), placement)).rejects.toThrow(`fleetctl node write-off ${gone}`)
  expect((await draftPlacement(view, ledger.app(), { ...placement, hosts: ['db2'] })).change.assignment).toEqual([
    other,
  ])
})

test('a suspected host gets a replica if no other can, and a failed one does not', async () => {
  const placement = { replicas: 1, tags: [], hosts: [], failover: null }
  const ledger = group()
  const draft = (...statuses) => {
    const members = statuses.map((status, at) => ({ ...MEMBER, id: NODES[at], name: `n${at}`, status }))
    const view = { value: ledger.value, members, labelsOf: () => labels, now: NOW, watchingSince: NOW }
    return draftPlacement(view, ledger.app(), placement)
  }
  expect((await draft('suspect', 'alive')).change.assignment).toEqual([NODES[1]])
  expect((await draft('alive', 'suspect')).change.assignment).toEqual([NODES[0]])
  expect((await draft('failed', 'suspect')).change.assignment).toEqual([NODES[1]])
  await expect(draft('failed')).rejects.toThrow('out of service: n0')
})

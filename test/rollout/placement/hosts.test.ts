import { expect, test } from 'vitest'
import { RUNS_RELEASES } from '../../../protocol/index.ts'
import { reassignment } from '../../../rollout/index.ts'
import { NODES, NOW } from '../ledger/fixtures.ts'
import { labels } from '../ledger/formats.ts'
import { group, placedOn } from '../ledger/group.ts'

const [downgraded, other] = [NODES[0]!, NODES[1]!]

test.each([
  ['with data stays on', null, undefined],
  ['without data leaves', 60_000, [other]],
])('after fleetd is downgraded on a host, a replica %s that host', (_, failover, moved) => {
  const placement = { replicas: 1, tags: [], hosts: [], failover }
  const ledger = group().roll('v1', { ...placedOn(downgraded), placement })
  const members = [downgraded, other].map(id => ({
    id,
    name: id,
    group: 'web',
    zone: 'z',
    status: 'alive',
    drained: null,
    layers: [],
    features: id === downgraded ? ['releases'] : ['releases', RUNS_RELEASES],
  }))
  const view = { value: ledger.value, members: members as never, labelsOf: () => labels, now: NOW, watchingSince: NOW }
  expect(reassignment(view, ledger.app())).toEqual(moved)
})

test.each([
  ['moves at once if the host was written off', 60_000, true, true],
  ['waits for the failover time otherwise', 60_000, false, false],
  ['stays if it has data', null, true, false],
])('a replica on a host that is no longer a member %s', (_, failover, isWrittenOff, moves) => {
  const gone = NODES[2]!
  const ledger = group().roll('v1', { ...placedOn(gone), placement: { replicas: 1, tags: [], hosts: [], failover } })
  const value = { ...ledger.value, fenced: isWrittenOff ? [gone] : [] }
  const member = { id: other, group: 'web', status: 'alive', drained: null, layers: [], features: [RUNS_RELEASES] }
  const view = { value, members: [member as never], labelsOf: () => labels, now: NOW, watchingSince: NOW }
  expect(reassignment(view, ledger.app())).toEqual(moves ? [other] : undefined)
})

test.each([
  ['a running program fails over', undefined, [other]],
  ['a one-shot app fails over, since that runs nothing', 'one-shot', [other]],
  ['a program that has completed stays', 'program', undefined],
])('when its host has failed, %s', (_, completed, moved) => {
  const failed = NODES[2]!
  const placement = { replicas: 1, tags: [], hosts: [], failover: 60_000 }
  const ledger = group().roll('v1', { ...placedOn(failed), placement })
  const member = { id: other, group: 'web', status: 'alive', drained: null, layers: [], features: [RUNS_RELEASES] }
  const layers = [{ layer: ledger.app().layer, digest: ledger.app().target!.image, completed }]
  const members = [member, { ...member, id: failed, status: 'failed', since: 0, layers }]
  const view = { value: ledger.value, members: members as never, labelsOf: () => labels, now: NOW, watchingSince: 0 }
  expect(reassignment(view, ledger.app())).toEqual(moved)
})

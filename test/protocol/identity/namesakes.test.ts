import { expect, test } from 'vitest'
import { instancesOf } from '../../../daemon/host/services/index.ts'
import { membersCalled, type NodeId } from '../../../protocol/index.ts'
import { memberView } from '../../support/members.ts'

const services = [{ name: 'shop', port: 80, protocol: 'tcp', health: 'passing', weight: 1 }] as const
const MEMBERS = (
  [
    ['old', 'web', 'failed'],
    ['new', 'web', 'alive'],
    ['dead', 'db', 'failed'],
    ['sunk', 'ship', 'away'],
    ['afloat', 'ship', 'alive'],
  ] as const
).map(([id, name, status]) => memberView(name, { id: id as NodeId, status, services }))

test.each([
  ['web', 'new'],
  ['we', 'new'],
  ['old', 'old'],
  ['db', 'dead'],
  ['ship', 'afloat'],
])('when members share a name, looking up "%s" finds the node with ID "%s"', (reference, id) => {
  expect(membersCalled(MEMBERS, reference).map(member => member.id)).toEqual([id])
})

test('service discovery omits a failed member only if a live member has the same name', () => {
  expect(instancesOf(MEMBERS).map(({ node }) => node)).toEqual(['dead', 'afloat', 'sunk', 'new'])
})

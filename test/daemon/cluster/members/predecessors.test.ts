import { expect, test } from 'vitest'
import { positionVacatedBy } from '../../../../daemon/cluster/members/predecessors.ts'
import type { NodeId } from '../../../../protocol/index.ts'

const [first, second, third, other] = ['first', 'second', 'third', 'other'] as NodeId[] as [
  NodeId,
  NodeId,
  NodeId,
  NodeId,
]
/**
 * Builds a member list with the given statuses, in which `second` replaces `first`, and both `third` and `other`
 * replace `second`.
 */
const members = (statuses: Readonly<Record<string, string>>) => {
  const launchedBy: Readonly<Record<string, NodeId>> = { second: first, third: second, other: second }
  const all = Object.entries(statuses).map(([id, status]) => ({
    id,
    status,
    replaces: launchedBy[id] === undefined ? null : { node: launchedBy[id] },
  }))
  return { all: () => all, find: (id: NodeId) => all.find(each => each.id === id) } as never
}

test("writing off a replacement host also frees the original host's place in the rollout", () => {
  const gone = { first: 'left', second: 'left', third: 'failed' }
  expect(positionVacatedBy(third, [first], members(gone))).toBe(first)
  expect(positionVacatedBy(third, [first, third], members(gone)), 'it is named itself').toBeUndefined()
  expect(positionVacatedBy(third, [first], members({ ...gone, second: 'failed' })), 'it may be cut off').toBeUndefined()
  expect(positionVacatedBy(third, [first], members({ ...gone, other: 'alive' })), 'another is there').toBeUndefined()
  expect(
    positionVacatedBy(other, [first], members({ first: 'left', other: 'failed' })),
    'nobody knows how',
  ).toBeUndefined()
})

import { expect, test } from 'vitest'
import type { NodeId } from '../../../../protocol/index.ts'
import { credibleClaim, genesis } from '../../../../rollout/index.ts'
import { NODES } from '../fixtures.ts'

const voters = NODES.slice(0, 3)
const value = { ...genesis('web', [NODES[5]!]), epoch: 9 }

test.each([
  { members: 1, isNew: true, votersLive: false, isBelieved: true },
  { members: 1, isNew: true, votersLive: true, isBelieved: false },
  { members: 1, isNew: false, votersLive: false, isBelieved: false },
  { members: 2, isNew: true, votersLive: true, isBelieved: true },
  { members: 2, isNew: false, votersLive: false, isBelieved: true },
  { members: 2, isNew: false, votersLive: true, isBelieved: false },
])('trusts a new voter set only if enough members report it: %j', ({ members, isNew, votersLive, isBelieved }) => {
  const claims = NODES.slice(5, 5 + members).map(from => ({ from, value }))
  const isAlive = (node: NodeId): boolean => votersLive || !voters.includes(node)
  const believed = credibleClaim(claims, { voters, epoch: 2, isNew, isAlive, isComplete: true })
  expect(believed).toBe(isBelieved ? value : undefined)
})

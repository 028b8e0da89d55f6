import { expect, test } from 'vitest'
import { createGossipBacklog } from '../../../../daemon/network/gossip/backlog.ts'
import { NODES } from '../../../rollout/ledger/fixtures.ts'

const [NOISY, QUIET] = [NODES[0]!, NODES[1]!]

test.each([
  [10, 4_096],
  [256 * 1024, 16],
])(
  "when a peer floods %i-byte messages, queues only %i of them and still accepts other peers' messages",
  async (bytes, kept) => {
    const admit = createGossipBacklog()
    const useUpTurn = () => {
      for (const until = performance.now() + 9; performance.now() < until;);
      return true
    }
    await new Promise(setImmediate)
    void admit(QUIET, 10, useUpTurn)
    const flood = Array.from({ length: 5_000 }, () => admit(NOISY, bytes, () => true))
    expect(await admit(QUIET, bytes, () => true)).toBe(true)
    expect((await Promise.all(flood)).filter(Boolean)).toHaveLength(kept)
    expect(await admit(NOISY, bytes, () => true)).toBe(true)
  },
)

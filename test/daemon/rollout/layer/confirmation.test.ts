import { expect, test } from 'vitest'
import { askForConfirmation } from '../../../../daemon/rollout/index.ts'
import { encode } from '../../../../protocol/index.ts'
import { NODES } from '../../../rollout/ledger/fixtures.ts'

const [self, ...peers] = NODES

/** Returns whether this node's health is confirmed, given each neighbour's answer ('away' means unreachable). */
const asks = (answers: readonly (boolean | 'away')[], alone: boolean, quorum = true) =>
  askForConfirmation(
    {
      self,
      async request(peer: string) {
        const answer = answers[peers.indexOf(peer as never)]
        if (answer === 'away') throw new Error('no route to host')
        return encode(answer)
      },
    } as never,
    self!,
    peers.slice(0, answers.length),
    new AbortController().signal,
    { alone, hasQuorum: async () => quorum },
  ).then(({ enough }) => enough)

test("requires two peers to confirm a node's health, not counting unreachable peers", async () => {
  expect(await asks([true, true, 'away'], false)).toBe(true)
  expect(await asks([true, 'away', 'away'], false)).toBe(false)
  expect(await asks([], false)).toBe(true)
})

test('an isolated host is confirmed healthy only if the rollout plan lets each host update on its own', async () => {
  expect(await asks([], false, false)).toBe(false)
  expect(await asks([], true, false)).toBe(true)
})

test('a host that updates on its own is confirmed healthy unless a reachable peer disagrees', async () => {
  expect(await asks(['away', 'away'], true)).toBe(true)
  expect(await asks([true, 'away'], true)).toBe(true)
  expect(await asks([false, 'away'], true)).toBe(false)
})

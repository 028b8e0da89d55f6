import { expect, test } from 'vitest'
import { askForConfirmation } from '../../../../daemon/rollout/index.ts'
import { encode } from '../../../../protocol/index.ts'
import { NODES } from '../../../rollout/ledger/fixtures.ts'

const [self, ...peers] = NODES

/** Neighbours of which each sees this node well, sees it ill, or cannot be reached. */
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

test('two peers have to see a node well, and who cannot be reached confirms nothing', async () => {
  expect(await asks([true, true, 'away'], false)).toBe(true)
  expect(await asks([true, 'away', 'away'], false)).toBe(false)
  expect(await asks([], false)).toBe(true)
})

test('a host that sees nobody is confirmed by nobody, unless the voters of its group answer it', async () => {
  expect(await asks([], false, false)).toBe(false)
  expect(await asks([], true, false)).toBe(true)
})

test('a device that goes by itself does not wait for those whom it left behind, but believes who answers', async () => {
  expect(await asks(['away', 'away'], true)).toBe(true)
  expect(await asks([true, 'away'], true)).toBe(true)
  expect(await asks([false, 'away'], true)).toBe(false)
})

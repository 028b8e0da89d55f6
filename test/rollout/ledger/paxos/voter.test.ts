import { expect, test } from 'vitest'
import { createVoter, genesis, type VoterRequest, type VoterStore } from '../../../../rollout/index.ts'
import { NODES, NOW } from '../fixtures.ts'

const voters = NODES.slice(0, 3)
const install: VoterRequest = { type: 'install', group: 'web', first: genesis('web', voters) }
const prepare = (round: number): VoterRequest => ({
  type: 'prepare',
  group: 'web',
  epoch: 1,
  ballot: { round, node: NODES[1]! },
})
const context = {
  self: NODES[0]!,
  plan: () => undefined,
  genesisVoters: () => voters,
  planRejection: () => undefined,
  recovered: () => undefined,
  now: () => NOW,
}

/** Creates a fake voter store whose writes stay pending until the test completes or fails them. */
function disk(): VoterStore & { kept: Map<string, Uint8Array>; writes: { land(): void; fail(error: Error): void }[] } {
  const kept = new Map<string, Uint8Array>()
  const writes: { land(): void; fail(error: Error): void }[] = []
  return {
    kept,
    writes,
    load: async group => kept.get(group),
    groups: async () => [...kept.keys()],
    save: (group, state) =>
      new Promise((done, fail) => {
        writes.push({
          land: () => {
            kept.set(group, state)
            done()
          },
          fail,
        })
      }),
  }
}
const soon = (): Promise<void> => new Promise(done => setImmediate(done))

test('persists its state before it replies', async () => {
  const store = disk()
  const voter = createVoter(context, store, () => null)
  let replied = false
  const reply = voter.answer(install).then(answer => {
    replied = true
    return answer
  })
  await soon()
  expect(store.writes).toHaveLength(1)
  expect(replied).toBe(false)
  store.writes[0]!.land()
  expect(await reply).toEqual({ type: 'installed' })
})

test("handles a group's requests in order, so a read waits for the previous write", async () => {
  const store = disk()
  const voter = createVoter(context, store, () => null)
  const first = voter.answer(install)
  const second = voter.answer(prepare(1))
  const third = voter.answer({ type: 'read', group: 'web', epoch: 1 })
  await soon()
  expect(store.writes).toHaveLength(1)
  store.writes[0]!.land()
  await first
  await soon()
  expect(store.writes).toHaveLength(2)
  store.writes[1]!.land()
  expect(await second).toMatchObject({ type: 'promised' })
  expect(await third).toMatchObject({ type: 'state' })
  expect(store.writes).toHaveLength(2)
})

test('answers nothing after a failed disk write, until it has stored that state', async () => {
  const store = disk()
  const voter = createVoter(context, store, () => null)
  const read: VoterRequest = { type: 'read', group: 'web', epoch: 1 }
  /** Sends a request, and completes or fails the one write that it starts with. */
  const ask = async (request: VoterRequest, isFull: boolean) => {
    const reply = voter.answer(request)
    await soon()
    const write = store.writes.shift()
    if (isFull) write?.fail(new Error('no space left on device'))
    else write?.land()
    return reply
  }
  await ask(install, false)
  await expect(ask(prepare(2), true)).rejects.toThrow('no space left')
  await expect(ask(prepare(3), true)).rejects.toThrow('no space left')
  await expect(ask(read, true)).rejects.toThrow('no space left')

  // The failed write may have reached the disk, so the voter keeps that promise, now and after a restart.
  expect(await ask(prepare(1), false)).toMatchObject({ type: 'rejected', promised: { round: 2 } })
  expect(await createVoter(context, store, () => null).answer(read)).toMatchObject({ promised: { round: 2 } })
  expect(await ask(prepare(3), false)).toMatchObject({ type: 'promised' })
})

test('fails requests if its stored state cannot be decoded', async () => {
  const store = disk()
  store.kept.set('web', new Uint8Array([1, 2, 3]))
  await expect(createVoter(context, store, () => null).answer(prepare(1))).rejects.toThrow(
    /cannot decode the ledger state/,
  )
})

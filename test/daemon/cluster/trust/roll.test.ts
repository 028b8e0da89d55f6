import pino from 'pino'
import { expect, test } from 'vitest'
import { openRoll } from '../../../../daemon/cluster/trust/roll.ts'
import { createRollSync } from '../../../../daemon/cluster/trust/roll-sync.ts'
import type { RequestHandler } from '../../../../daemon/network/index.ts'
import { encode, LIMITS, type NodeId, seededRandom } from '../../../../protocol/index.ts'
import { eventually } from '../../../support/wait.ts'

const log = pino({ level: 'silent' })
const id = (index: number): NodeId => String(index).replaceAll('0', 'z').padStart(52, 'A') as NodeId
const ids = (count: number): NodeId[] => Array.from({ length: count }, (_, index) => id(index))
const disk = (bytes?: Uint8Array) => ({
  readFile: async () => bytes,
  async writeDurably(_name: string, written: Uint8Array) {
    bytes = written
  },
})

test('replaces a corrupt list of admitted nodes and persists new entries', async () => {
  const store = disk(encode({ not: 'a list' }))
  ;(await openRoll(store, log)).add(id(1))
  expect((await openRoll(store, log)).has(id(1))).toBe(true)
})

test('a full list of admitted nodes drops its oldest entry for a joining node, but not during a sync', async () => {
  const roll = await openRoll(disk(encode(ids(LIMITS.roll))), log)
  expect(roll.merge([id(LIMITS.roll)])).toBe(0)
  roll.add(id(LIMITS.roll))
  expect([0, 1, LIMITS.roll].map(index => roll.has(id(index)))).toEqual([false, true, true])
})

test('syncs the list of admitted nodes in several replies, and skips a peer that lacks sync support', async () => {
  const [theirs, ours] = [await openRoll(disk(encode(ids(40_000))), log), await openRoll(disk(), log)]
  const handlers: RequestHandler[] = []
  const network = {
    serve: (_service: string, handler: RequestHandler) => void handlers.push(handler),
    links: () => ['old', 'new'] as NodeId[],
    async request(peer: NodeId, _service: string, body: Uint8Array, { signal }: { signal: AbortSignal }) {
      if (peer === 'old') throw new Error('no such service')
      const reply = await handlers[0]!(peer, body, signal)
      expect(reply.length).toBeLessThanOrEqual(LIMITS.rpcMessage)
      return reply
    },
  }
  createRollSync({ roll: theirs, network, random: seededRandom(1), log })
  createRollSync({ roll: ours, network, random: seededRandom(2), log })()
  await eventually('the rolls to agree', () => theirs.differing(ours.summary()).length === 0)
  expect(ids(40_000).every(ours.has)).toBe(true)
})

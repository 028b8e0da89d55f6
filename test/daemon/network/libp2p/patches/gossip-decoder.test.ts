import type { RPC } from '@chainsafe/libp2p-gossipsub/message'
import { expect, test } from 'vitest'
import { DECODE_LIMITS } from '../../../../../daemon/network/gossip/limits.ts'
import { eventually } from '../../../../support/wait.ts'
import { frameOf, loneGossipsub, newPeer } from '../../gossip/fixture.ts'

/** Sends frames with these numbers of GRAFTs and then an empty one, and returns the numbers that gossipsub handles. */
async function handledGrafts(maxControlMessages: number, counts: number[]): Promise<number[]> {
  const { pubsub, stream } = await loneGossipsub({ decodeRpcLimits: { ...DECODE_LIMITS, maxControlMessages } })
  const handled: number[] = []
  pubsub.handleReceivedRpc = async (_from, { control }: RPC) => void handled.push(control!.graft.length)
  await pubsub.start()
  stream(await newPeer(), ...[...counts, 0].map(count => frameOf({ graft: new Array(count).fill({}) })))
  await eventually('the last frame', () => handled.at(-1) === 0, { everyMs: 1 })
  return handled.slice(0, -1)
}

test('gossipsub decodes with the replaced codecs, and counts each frame afresh', async () => {
  const limit = DECODE_LIMITS.maxControlMessages
  expect(await handledGrafts(Number.POSITIVE_INFINITY, [limit, limit + 1, limit])).toEqual([limit, limit])
})

test('gossipsub still ignores its own limit on control messages', async () => {
  expect(await handledGrafts(1, [2])).toEqual([2])
})

import { yamux } from '@chainsafe/libp2p-yamux'
import { expect, test } from 'vitest'
import { pushFrame } from '../../../../../daemon/network/libp2p/patches/index.ts'
import { silentLogger } from '../../../../../daemon/network/libp2p/silent-logger.ts'
import { BEAT } from '../../../../../daemon/network/links/heartbeat.ts'

test("a pushed frame is sent whole, between yamux's own frames", async () => {
  const muxer = yamux({ enableKeepAlive: false })({ logger: silentLogger }).createStreamMuxer({ direction: 'outbound' })
  pushFrame(muxer, BEAT)
  muxer.abort(new Error('done'))
  const frames: Uint8Array[] = []
  for await (const frame of muxer.source) frames.push(frame.subarray())
  const [PING, GO_AWAY] = [2, 3]
  expect(frames.map(frame => frame[1])).toEqual([PING, PING, GO_AWAY])
  expect(frames[1]).toEqual(BEAT)
})

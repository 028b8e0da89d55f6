import { expect, test } from 'vitest'
import { askForConfirmation, reachesAny } from '../../../../daemon/rollout/layer/confirmation.ts'
import { encode } from '../../../../protocol/index.ts'
import { speedUpTime } from '../../../support/fast-time.ts'

const yes = async () => encode(true)
const no = async () => encode(false)
const unreachable = () => Promise.reject(new Error('the link is down'))
const silent = (signal: AbortSignal) => new Promise((_, reject) => signal.addEventListener('abort', reject))

test.each([
  ['two confirm', [yes, yes, yes, yes], { asked: 2, enough: true }],
  ['one denies', [yes, no, yes, yes], { asked: 4, enough: true }],
  ['one is unreachable', [unreachable, yes, no, yes], { asked: 4, enough: true }],
  ['one is silent', [silent, yes, yes, no], { asked: 4, enough: true }],
  ['only one confirms', [no, yes, no, unreachable], { asked: 4, enough: false }],
])('a host asks more peers to confirm its health unless the first two both do (%s)', async (_, peers, expected) => {
  speedUpTime()
  let asked = 0
  const request = (peer: number, _service: string, _body: Uint8Array, { signal }: { signal: AbortSignal }) => {
    asked += 1
    return peers[peer]!(signal)
  }
  const { enough } = await askForConfirmation(
    { self: 'self', request } as never,
    'self' as never,
    [...peers.keys()] as never,
    new AbortController().signal,
    { alone: false, hasQuorum: async () => true },
  )
  expect({ asked, enough }).toEqual(expected)
})

test.each([
  ['the first answers', [no, yes, yes, yes], { asked: 1, reached: true }],
  ['the first is unreachable', [unreachable, unreachable, unreachable, yes], { asked: 4, reached: true }],
  ['the first is silent', [silent, yes, silent, silent], { asked: 4, reached: true }],
  ['none of four answers', [silent, unreachable, silent, unreachable, yes], { asked: 4, reached: false }],
])('a connectivity check asks one neighbour, and more only if it gets no answer: %s', async (_, peers, expected) => {
  speedUpTime()
  let asked = 0
  const request = (peer: number, _service: string, _body: Uint8Array, { signal }: { signal: AbortSignal }) => {
    asked += 1
    return peers[peer]!(signal)
  }
  const reached = await reachesAny({ request } as never, [...peers.keys()] as never, new AbortController().signal)
  expect({ asked, reached }).toEqual(expected)
})

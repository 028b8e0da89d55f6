import { encode as frame, decode as frames } from 'it-length-prefixed'
import { pushable } from 'it-pushable'
import { expect, test } from 'vitest'
import { encodeFailure, encodeResponse } from '../../../../daemon/network/rpc/messages.ts'
import { ask, hasRequests } from '../../../../daemon/network/rpc/rpc.ts'
import { encode, FleetError } from '../../../../protocol/index.ts'
import { eventually } from '../../../support/wait.ts'
import { soon } from '../support.ts'

const EMPTY = new Uint8Array()

/**
 * Fakes a connection to a server that answers every request with `response`. If `response` is undefined, the server
 * never answers.
 */
function connectionTo(response: Uint8Array | undefined) {
  const streams: { isEnded: boolean; wasReset: boolean; end(): void }[] = []
  async function newStream() {
    const source = pushable()
    const state = { isEnded: false, wasReset: false, end: () => void source.end() }
    streams.push(state)
    return {
      source,
      timeline: {},
      async sink(requests: never) {
        for await (const _ of frames(requests as AsyncIterable<Uint8Array>))
          if (response) source.push(frame.single(response).subarray())
        state.isEnded = true
      },
      abort(reason: Error) {
        state.wasReset = true
        source.end(reason)
      },
    }
  }
  const session = { peer: 'peer', connection: { newStream } } as never
  return { session, streams, call: (signal = soon()) => ask(session, 'echo', EMPTY, signal) }
}

test('sequential requests reuse one stream, which counts as idle afterwards', async () => {
  const { session, streams, call } = connectionTo(encodeResponse(EMPTY))
  for (let count = 0; count < 5; count++) await call()
  expect(streams).toHaveLength(1)
  expect(hasRequests(session)).toBe(false)
})

test('reuses a stream after a handler error', async () => {
  const { streams, call } = connectionTo(encodeFailure(new FleetError('refused', 'no')))
  for (let count = 0; count < 2; count++) await expect(call()).rejects.toMatchObject({ code: 'refused' })
  expect(streams).toHaveLength(1)
})

test('opens one stream per request to a server on fleetd 0.2', async () => {
  const { streams, call } = connectionTo(encode([true, EMPTY]))
  for (let count = 0; count < 3; count++) await call()
  await eventually('all three streams to be ended', () => streams.filter(({ isEnded }) => isEnded).length === 3)
})

test('keeps only four idle streams after a burst', async () => {
  const { streams, call } = connectionTo(encodeResponse(EMPTY))
  await Promise.all(Array.from({ length: 20 }, () => call()))
  await eventually('all but four streams to be ended', () => streams.filter(({ isEnded }) => !isEnded).length === 4)
})

test('a stream that the server has ended is not used again', async () => {
  const { streams, call } = connectionTo(encodeResponse(EMPTY))
  await call()
  streams[0]!.end()
  await eventually('the client to notice', () => streams[0]!.wasReset)
  expect(await call()).toHaveLength(0)
})

test('resets the stream of a cancelled request', async () => {
  const { session, streams, call } = connectionTo(undefined)
  const cancel = new AbortController()
  const pending = call(cancel.signal)
  await eventually('the request to be sent', () => streams.length === 1)
  expect(hasRequests(session)).toBe(true)
  cancel.abort()
  await expect(pending).rejects.toMatchObject({ code: 'timeout' })
  expect(streams[0]!.wasReset).toBe(true)
})

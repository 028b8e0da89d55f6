import type { Stream } from '@libp2p/interface'
import { encode } from 'it-length-prefixed'
import { expect, test } from 'vitest'
import type { Session, SessionHandler } from '../../../../daemon/network/admission/sessions.ts'
import { encodeRequest } from '../../../../daemon/network/rpc/messages.ts'
import { serveRequests } from '../../../../daemon/network/rpc/rpc.ts'
import { eventually } from '../../../support/wait.ts'

test('resets the stream when the client does not read the response in time', async () => {
  let handler: SessionHandler | undefined
  await serveRequests(
    {
      async handle(_protocol, given) {
        handler = given
      },
    },
    new Map([['big', () => new Uint8Array(100_000)]]),
    20,
  )
  let aborted: Error | undefined
  const stream = {
    source: (async function* () {
      yield encode.single(encodeRequest({ service: 'big', body: new Uint8Array() }))
    })(),
    // Simulate a stalled client, which reads the first piece of the response and then stops reading.
    sink: (source: AsyncIterable<unknown>) =>
      source[Symbol.asyncIterator]()
        .next()
        .then(() => new Promise(() => {})),
    timeline: {},
    abort(reason: Error) {
      aborted = reason
    },
  } as unknown as Stream
  const served = Promise.resolve(handler?.({ peer: 'asker' } as unknown as Session, stream))
  await expect(served).rejects.toThrow('timed out waiting for the peer to read the response')
  await eventually('the stream to be reset', () => aborted !== undefined)
})

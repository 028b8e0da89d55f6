import { expect, test } from 'vitest'
import { timeLimit } from '../../../daemon/base/time-limit.ts'
import { amongCollections } from '../../support/collect.ts'

/** Waits for a signal to abort without keeping a reference to it. */
const ended = (signal: AbortSignal): Promise<string> =>
  new Promise(resolve => {
    signal.addEventListener('abort', () => resolve((signal.reason as Error).name), { once: true })
  })

test('a timeout signal survives garbage collection, alone or combined with other signals', async () => {
  const [stopping, further] = [new AbortController(), new AbortController()]
  const all = [
    ended(timeLimit(300)),
    ended(timeLimit(300, stopping.signal)),
    ended(AbortSignal.any([timeLimit(300, stopping.signal), further.signal])),
  ]
  expect(await amongCollections(Promise.all(all))).toEqual(['TimeoutError', 'TimeoutError', 'TimeoutError'])
})

test('aborts before the timeout when the parent signal aborts', () => {
  const stopping = new AbortController()
  const limit = timeLimit(60_000, stopping.signal)
  stopping.abort(new Error('stopped'))
  expect(limit.reason).toEqual(new Error('stopped'))
})

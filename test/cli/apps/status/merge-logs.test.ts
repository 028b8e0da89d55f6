import { PassThrough } from 'node:stream'
import { expect, test } from 'vitest'
import { byArrival, byTime, type StackLogUpdate } from '../../../../cli/apps/status/merge-logs.ts'

const lines = (...times: number[]) => ({ type: 'lines', lines: times.map(at => ({ at })) }) as never
const NOTICE = { type: 'notice', node: null, message: 'web2 did not answer' } as const

async function* streamOf(...updates: unknown[]) {
  yield* updates
}

async function flat(updates: AsyncIterable<StackLogUpdate>) {
  const all = []
  for await (const update of updates)
    all.push(...(update.type === 'lines' ? update.lines.map(({ at }) => at) : [update]))
  return all
}

test("a stack's logs are merged by time, across updates, with empty streams and notices", async () => {
  const streams = [streamOf(lines(1, 4), lines(), lines(5, 9)), streamOf(), streamOf(NOTICE, lines(2), lines(3, 6, 7))]
  expect(await flat(byTime(streams))).toEqual([NOTICE, 1, 2, 3, 4, 5, 6, 7, 9])
})

test('a quiet app holds up no other while logs are followed, and an error ends the command', async () => {
  const [quiet, busy] = [0, 1].map(() => new PassThrough({ objectMode: true }))
  const merged = byArrival([quiet!, busy!].map(stream => stream[Symbol.asyncIterator]()))
  for (const at of [1, 2]) {
    busy!.write(lines(at))
    expect((await merged.next()).value).toEqual(lines(at))
  }
  quiet!.destroy(new Error('the daemon has stopped'))
  await expect(merged.next()).rejects.toThrow('the daemon has stopped')
})

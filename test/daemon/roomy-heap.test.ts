import { setFlagsFromString } from 'node:v8'
import { expect, test, vi } from 'vitest'
import { withRoomyHeap } from '../../daemon/roomy-heap.ts'

vi.mock('node:v8')

test('the heap has room from the first work on until the last has ended, in whatever way', async () => {
  const flags = () => vi.mocked(setFlagsFromString).mock.calls.flat()
  let fail!: (error: Error) => void
  const longer = withRoomyHeap(
    () =>
      new Promise((_, reject) => {
        fail = reject
      }),
  )
  expect(await withRoomyHeap(async () => 'done')).toBe('done')
  expect(flags()).toEqual(['--heap-growing-percent=100'])
  fail(new Error('no space'))
  await expect(longer).rejects.toThrow('no space')
  expect(flags()).toEqual(['--heap-growing-percent=100', '--heap-growing-percent=0'])
})

import { expect, test } from 'vitest'
import { lackOfRoom } from '../../../../daemon/rollout/apps/room-for-both.ts'

const GIB = 1024 ** 3
const limitedTo = (memory?: string) => ({ run: { resources: { memory } } })

test('a release starts first only if the limits of both instances and of the other apps fit the host', () => {
  const running = [limitedTo('2G'), limitedTo('1G'), limitedTo()]
  expect(lackOfRoom(limitedTo('1G'), running, 4 * GIB)).toBeUndefined()
  expect(lackOfRoom(limitedTo('2G'), running, 4 * GIB)).toMatch(/needs 2.0 GiB of memory .* only 1.0 GiB left/)
  expect(lackOfRoom(limitedTo(), running, GIB)).toBeUndefined()
})

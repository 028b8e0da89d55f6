import { expect, test } from 'vitest'
import { endOfLifeNotice } from '../../../../cli/hosts/package/end-of-life.ts'

test.each([
  ['26.1.0', '2029-04-30'],
  ['27.0.0', '2030-04-30'],
])('warns about packaging Node %s after its end of life on %s', (version, lastDay) => {
  const end = Date.parse(`${lastDay}T23:59:59Z`)
  expect(endOfLifeNotice(version, new Date(end))).toBeUndefined()
  expect(endOfLifeNotice(version, new Date(end + 1000))).toMatch(
    new RegExp(`Node ${version}.*end of life on ${lastDay}$`),
  )
})

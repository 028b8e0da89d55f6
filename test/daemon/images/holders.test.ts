import { expect, test } from 'vitest'
import { createHolders } from '../../../daemon/images/holders.ts'

test("a peer's announcement stops an image being reported as missing, but does not count as a copy", () => {
  const holders = createHolders({
    self: 'a',
    isWhole: () => false,
    replicas: () => [],
    hinted: () => ['b'],
    members: () => ['a', 'b'].map(id => ({ id, name: id, status: 'alive', whole: [] })),
  } as never)
  expect(holders.missing('image' as never, null)).toBeUndefined()
  expect(holders.live('image' as never)).toEqual([])
})

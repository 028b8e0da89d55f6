import { expect, test } from 'vitest'
import { type Digest, outdatedSecrets, type Release, withNewSecrets } from '../../../protocol/index.ts'

const [OLD, NEW] = ['a', 'b'].map(letter => letter.repeat(64) as Digest)
const OF_SHOP = 'FLEET_shop_SECRET_TOKEN'

const release = (secrets: Record<string, Digest>, run: object = {}): Release => ({
  layer: 'web',
  select: {},
  secrets,
  run: { ...run },
})
const renewed = (before: Release, newest: Record<string, Digest>) =>
  withNewSecrets(before, outdatedSecrets(before, new Map(Object.entries(newest))))

test('replaces only the versions that have changed, wherever the release lists them', () => {
  const before = release({ A: OLD, B: OLD, HIDDEN: OLD }, { moreSecrets: { C: OLD } })
  expect(renewed(before, { A: NEW, B: OLD, C: NEW, UNUSED: NEW })).toEqual(
    release({ A: NEW, B: OLD, HIDDEN: OLD }, { moreSecrets: { C: NEW } }),
  )
})

test("a stack's secret replaces the group's, under the same variable", () => {
  expect(renewed(release({ TOKEN: OLD }, { stack: 'shop' }), { TOKEN: OLD, [OF_SHOP]: NEW })).toEqual(
    release({ [OF_SHOP]: NEW }, { stack: 'shop', secretVariables: ['TOKEN'] }),
  )
})

test('a secret that is only inside a setting does not become a variable', () => {
  const run = { stack: 'shop', secretVariables: [] }
  expect(renewed(release({ TOKEN: OLD }, run), { [OF_SHOP]: NEW })).toEqual(release({ [OF_SHOP]: NEW }, run))
})

test.each([
  [
    "the group's secret that its stack's hides",
    release({ [OF_SHOP]: OLD }, { stack: 'shop' }),
    { TOKEN: NEW, [OF_SHOP]: OLD },
  ],
  ["another stack's secret", release({ TOKEN: OLD }, { stack: 'blog' }), { TOKEN: OLD, [OF_SHOP]: NEW }],
  ["a stack's INGRESS_KEY", release({ INGRESS_KEY: OLD }, { stack: 'shop' }), { FLEET_shop_SECRET_INGRESS_KEY: NEW }],
])('an app does not get %s', (_, before, newest) => {
  expect(outdatedSecrets(before, new Map(Object.entries(newest)))).toEqual([])
})

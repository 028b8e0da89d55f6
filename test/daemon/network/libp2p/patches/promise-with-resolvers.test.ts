import '../../../../../daemon/network/libp2p/patches/promise-with-resolvers.ts'
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'

const read = (file: string): string => readFileSync(new URL(`../../../../../${file}`, import.meta.url), 'utf8')

test('Promise.withResolvers settles its promise', async () => {
  const [kept, broken] = [Promise.withResolvers(), Promise.withResolvers()]
  kept.resolve(1)
  broken.reject(2)
  expect(await Promise.allSettled([kept.promise, broken.promise])).toMatchObject([{ value: 1 }, { reason: 2 }])
})

test("the polyfill is still needed: libp2p's queue calls it, and fleetd supports Node.js 20", () => {
  expect(read('node_modules/it-queue/dist/src/recipient.js')).toContain('Promise.withResolvers(')
  expect(JSON.parse(read('package.json')).engines.node).toMatch(/^\^20\./)
})

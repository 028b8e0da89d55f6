import { expect, test } from 'vitest'
import { hasLongList, jsonInTurns } from '../../../../daemon/api/http/json.ts'

const hosts = (count: number) => Array.from({ length: count }, (_, at) => ({ name: `hôte "${at}"`, gone: undefined }))

test.each([
  ['a list', hosts(256)],
  ['a list with gaps', [...hosts(200), undefined, null]],
  ['fields beside a list', { gone: undefined, members: hosts(129), 'a "key"': null, at: new Date(0) }],
  ['lists inside a short list', { apps: [{ hosts: hosts(300) }, undefined, { hosts: [] }], unknown: [] }],
])('serializes %s as JSON.stringify does', async (_, value) => {
  expect(hasLongList(value)).toBe(true)
  expect((await jsonInTurns(value)).toString()).toBe(JSON.stringify(value))
})

test('does not choose incremental serialization for a string, a buffer or a short list', () => {
  for (const value of [undefined, 'x'.repeat(500), { members: hosts(128) }, { bytes: Buffer.alloc(500) }])
    expect(hasLongList(value)).toBe(false)
})

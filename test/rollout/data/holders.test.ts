import { expect, test } from 'vitest'
import { chooseHolders } from '../../../rollout/index.ts'

const host = (node, more = {}) => ({
  node,
  zone: 'a',
  role: undefined,
  isSteady: true,
  hasRoom: true,
  isAdmitted: true,
  ...more,
})
const choose = (hosts, copies) => chooseHolders('repository', { zone: 'a' }, hosts, copies)
const copiesOn = (hosts, copies) =>
  [...choose(hosts, copies)].flatMap(([node, role]) => (role === 'copy' ? node : [])).sort()

test("copies go to different zones, and the owner's comes last", () => {
  const hosts = [
    host('a1', { role: 'copy' }),
    host('b1', { zone: 'b', role: 'copy' }),
    host('b2', { zone: 'b' }),
    host('c1', { zone: 'c' }),
  ]
  expect(copiesOn(hosts, 2)).toEqual(['b1', 'c1'])
})

test('a copy stays where it is when equal hosts join', () => {
  const others = Array.from({ length: 20 }, (_, at) => host(`new${at}`))
  expect(copiesOn([...others, host('old', { role: 'copy' })], 1)).toEqual(['old'])
})

test('a full host gets no copy, and a device only if no other host can', () => {
  const hosts = [host('full', { hasRoom: false }), host('device', { isSteady: false, zone: 'b' }), host('server')]
  expect([copiesOn(hosts, 1), copiesOn(hosts, 3)]).toEqual([['server'], ['device', 'server']])
})

test('four admitted hosts get a share of the key, unless there are to be no copies', () => {
  const hosts = [
    ...Array.from({ length: 9 }, (_, at) => host(`h${at}`)),
    host('guest', { isAdmitted: false, zone: 'b' }),
  ]
  expect([...choose(hosts, 1).values()]).toEqual(['copy', 'key', 'key', 'key', 'key'])
  expect(choose(hosts, 0).size).toBe(0)
})

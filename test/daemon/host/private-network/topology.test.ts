import { describe, expect, test } from 'vitest'
import { topologyOf } from '../../../../daemon/host/private-network/topology.ts'
import { ipNumber, parseSubnet } from '../../../../protocol/input/ipv4.ts'

const VIEWPOINT = { range: parseSubnet('10.48.0.0/12'), isHidden: () => false, keyHolders: new Map() }

/** A host with the block 10.48.BLOCK.0, whose apps are healthy instances of shop's db unless they say otherwise. */
const host = (id: string, block: number, apps: object[] = [{}], { key = id, isReachable = true } = {}) => ({
  id,
  name: id,
  addresses: [],
  isReachable,
  network: {
    key,
    port: 7946,
    blocks: [`10.48.${block}.0`],
    apps: apps.map(app => ({
      stack: 'shop',
      name: 'db',
      subnet: `10.48.${block}.16`,
      address: `10.48.${block}.18`,
      isHealthy: true,
      services: [],
      ...app,
    })),
  },
})
const SELF = host('self', 0, [{ name: 'web' }])
const seenBySelf = (others: object[], viewpoint = {}) => topologyOf(SELF, others, { ...VIEWPOINT, ...viewpoint })
const faultsOf = ({ faults }) => [...faults].map(([{ id }, fault]) => `${id} ${fault}`)

describe('a name', () => {
  const [healthy, starting] = [host('a', 1), host('b', 2, [{ isHealthy: false }])]
  const silent = host('c', 3, [{}], { isReachable: false })
  const dead = host('d', 4, [{ isHealthy: false }], { isReachable: false })

  test.for([
    ['healthy instances', [healthy, host('e', 5), starting, silent], ['10.48.1.18', '10.48.5.18']],
    ['those that are starting', [starting, silent], ['10.48.2.18']],
    ['those that were healthy when their daemon last answered', [silent, dead], ['10.48.3.18']],
    ['nothing', [dead], []],
  ])('leads to %s', ([, others, expected]) => expect(seenBySelf(others).targets.get('db.shop.stack')).toEqual(expected))

  test('of another stack is unknown, but its healthy services are known', () => {
    const services = [
      { name: 'api', isHealthy: true },
      { name: 'admin', isHealthy: false },
    ]
    const { targets, stacks } = seenBySelf([host('a', 1, [{ stack: 'blog', services }])])
    expect(Object.fromEntries(targets)).toEqual({
      'api.service': ['10.48.1.18'],
      'admin.service': [],
      'web.shop.stack': ['10.48.0.18'],
    })
    expect([...stacks.keys()]).toEqual(['shop'])
  })
})

test('a member is believed only about addresses in its own blocks', () => {
  const liar = host('a', 1, [{ subnet: '10.48.2.16' }, { address: '192.0.2.1' }, { subnet: '10.48.1.1' }])
  const { stacks, targets } = seenBySelf([liar, host('b', 2, [])])
  expect([[...stacks.get('shop')], targets.get('db.shop.stack')]).toEqual([['10.48.1.16', '10.48.0.16'], []])
})

test('a block that another route hides is in no stack and behind no name', () => {
  const topology = seenBySelf([host('a', 1)], { isHidden: () => true })
  expect([...topology.stacks.get('shop')]).toEqual(['10.48.0.16'])
  expect([topology.targets.has('db.shop.stack'), faultsOf(topology)]).toEqual([false, ['a hidden']])
})

test('a member with a block outside the range is left out', () => {
  const topology = seenBySelf([host('a', 200)], { range: parseSubnet('10.48.0.0/20') })
  expect([topology.owners.size, faultsOf(topology)]).toEqual([1, ['a outside']])
})

test.for([
  ['the lower id', [host('a', 1), host('b', 1)], 'a'],
  ['the host with apps', [host('a', 1, []), host('b', 1)], 'b'],
])('every host agrees that %s keeps a block that two have chosen', ([, [a, b], winner]) => {
  for (const [self, ...others] of [
    [a, b],
    [b, a],
    [SELF, b, a],
  ])
    expect(topologyOf(self, others, VIEWPOINT).owners.get(ipNumber('10.48.1.0')).id).toBe(winner)
})

test('a copy of a WireGuard key does not cut off the host that has had it', () => {
  const others = [host('a', 1, [{}], { key: 'z' }), host('z', 2), host('b', 3, [{}], { key: 'self' })]
  const topology = seenBySelf(others, { keyHolders: new Map([['z', 'z']]) })
  expect(faultsOf(topology)).toEqual(['a same-key', 'b same-key'])
  expect(topology.targets.get('db.shop.stack')).toEqual(['10.48.2.18'])
})

test("an alias is shared by the stack's apps that have it, but never takes an app's own name", () => {
  const { targets } = seenBySelf([
    host('a', 1, [{ aliases: ['web', 'sql'] }]),
    host('b', 2, [{ name: 'replica', aliases: ['sql'] }]),
    host('c', 3, [{ stack: 'blog', aliases: ['sql', 'web.shop'] }]),
  ])
  expect(Object.fromEntries(targets)).toEqual({
    'web.shop.stack': ['10.48.0.18'],
    'db.shop.stack': ['10.48.1.18'],
    'replica.shop.stack': ['10.48.2.18'],
    'sql.shop.stack': ['10.48.1.18', '10.48.2.18'],
  })
})

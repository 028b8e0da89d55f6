import { expect, test } from 'vitest'
import { lan, type MembershipEffect } from '../../../membership/index.ts'
import type { Address, NodeId } from '../../../protocol/index.ts'
import { bench, eventsOf, nodeNumber, record } from '../support.ts'

test('resets the dial backoff when the local address changes', () => {
  const at = '/ip4/10.0.0.2/tcp/7946' as Address
  const peer = nodeNumber(1)
  const one = bench()
  one.hear({ kind: 'record', statement: record(peer, { addresses: [at] }) })
  const calls = (effects: ReturnType<typeof one.give>): number =>
    effects.filter(effect => effect.type === 'connect' && effect.peer === peer).length
  const fail = (): unknown => one.give({ type: 'dialFailed', peer, addresses: [at], refused: false })
  // After ten failures in a row, dials are at least 30 seconds apart.
  for (let count = 0; count < 10;) {
    if (calls(one.pass(1_000)) === 0) continue
    fail()
    count += 1
  }
  expect(calls(one.pass(2_000))).toBe(0)
  const effects = one.give({ type: 'record', change: { addresses: ['/ip4/10.9.0.1/tcp/7946' as Address] } })
  expect(calls([...effects, ...one.pass(2_000)])).toBe(1)
})

const calls = (effects: readonly MembershipEffect[], address: Address): number =>
  effects.filter(effect => effect.type === 'connect' && effect.addresses.includes(address)).length

test('LAN discovery dials an unknown node, but not a known member that is not a neighbour', () => {
  const one = bench()
  const at = (index: number): Address => `/ip4/10.0.1.${index}/tcp/7946` as Address
  const others = Array.from({ length: 40 }, (_, index) => nodeNumber(index + 1))
  for (const [index, node] of others.entries())
    one.hear({ kind: 'record', statement: record(node, { addresses: [at(index)] }) })
  const neighbours = one.machine.neighbours()
  for (const peer of neighbours) one.give({ type: 'linkUp', peer })
  const far = others.findIndex(node => !neighbours.includes(node))
  const seen = (peer: NodeId, address: Address): number =>
    calls([...one.give({ type: 'join', peer, addresses: [address] }), ...one.pass(1_000)], address)
  expect(neighbours.length).toBeLessThan(20)
  expect(seen(others[far]!, at(far))).toBe(0)
  expect(seen(nodeNumber(99), at(99)), 'a stranger').toBe(1)
})

test('periodically marks a link to a non-neighbour as unneeded instead of disconnecting it', () => {
  const one = bench()
  const others = Array.from({ length: 40 }, (_, index) => nodeNumber(index + 1))
  for (const node of others) one.hear({ kind: 'record', statement: record(node) })
  const peer = others.find(node => !one.machine.neighbours().includes(node))!
  // Connect every neighbour too, so that no pending dial wakes the state machine.
  const linked = [...one.machine.neighbours(), peer]
  for (const node of linked) one.give({ type: 'linkUp', peer: node })
  const told: string[] = []
  for (let passed = 0; passed < 2.5 * lan().unwantedGrace; passed += 500) {
    for (const node of linked) one.give({ type: 'heard', peer: node })
    for (const effect of one.pass(500))
      if ((effect.type === 'release' || effect.type === 'disconnect') && effect.peer === peer) told.push(effect.type)
  }
  expect(told).toEqual(['release', 'release'])
})

test('after joining, a node redials its join address only while a previously known peer is missing', () => {
  const seed = '/dns4/fleet.example/tcp/7946' as Address
  const joined = (lost: boolean): number => {
    const old = [nodeNumber(5), ['/ip4/10.0.0.5/tcp/7946' as Address]] as const
    const one = bench(lost ? { peers: [old] } : {})
    one.give({ type: 'join', peer: undefined, addresses: [seed] })
    one.pass(100)
    one.hear({ kind: 'record', statement: record(nodeNumber(1)) })
    one.give({ type: 'linkUp', peer: nodeNumber(1) })
    let count = 0
    for (let second = 0; second < 15 * 60; second++) {
      one.give({ type: 'heard', peer: nodeNumber(1) })
      count += calls(one.pass(1_000), seed)
    }
    return count
  }
  expect(joined(false)).toBe(0)
  expect(joined(true)).toBeGreaterThan(0)
})

test('clears the member list after a long host suspend, but not a short one', () => {
  const one = bench()
  const [steady, device] = [nodeNumber(1), nodeNumber(2)]
  one.hear({ kind: 'record', statement: record(steady) })
  one.hear({ kind: 'record', statement: record(device, { class: 'intermittent', contactDeadline: 3_600_000 }) })
  one.pass(1_000)
  one.now += 20 * 3_600_000
  expect(eventsOf(one.give({ type: 'wake', late: 0 }), device)).toEqual([])
  expect([one.status(steady), one.status(device)]).toEqual(['alive', 'alive'])
  one.pass(1_000)
  one.now += 10 * 24 * 3_600_000
  one.give({ type: 'wake', late: 0 })
  expect([one.status(steady), one.status(device)]).toEqual([undefined, undefined])
  expect(one.machine.knows(steady)).toBe(true)
  expect(one.machine.invariants()).toEqual([])
})

test('a device that finds only another device at its join address pauses before it dials that again', () => {
  const at = '/ip4/10.0.0.2/tcp/7946' as Address
  const peer = nodeNumber(1)
  const ship = bench({ record: record(nodeNumber(0), { class: 'intermittent' }).body })
  ship.hear({ kind: 'record', statement: record(peer, { class: 'intermittent' }) })
  ship.give({ type: 'join', peer: undefined, addresses: [at] })
  let dials = 0
  for (let seconds = 0; seconds < 100; seconds++) {
    if (calls(ship.pass(1_000), at) === 0) continue
    dials += 1
    ship.give({ type: 'linkUp', peer })
  }
  expect(dials).toBe(2)
  ship.give({ type: 'linkDown', peer })
  expect(calls(ship.pass(1_000), at)).toBe(1)
})

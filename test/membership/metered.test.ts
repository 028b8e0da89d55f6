import { expect, test } from 'vitest'
import { ORIGIN } from '../../membership/coordinates/vivaldi.ts'
import { createPollFilter, type MembershipEffect } from '../../membership/index.ts'
import { type Address, millis, type NodeId } from '../../protocol/index.ts'
import { type Bench, bench, healthReport, nodeNumber, record, suspicion } from './support.ts'

const MINUTE = 60_000
const HOUR = 60 * MINUTE
const METERED = { class: 'intermittent', metered: true } as const
const hosts = [1, 2, 3, 4].map(nodeNumber)
const [a, b] = hosts as [NodeId, NodeId]

const sent = (effects: readonly MembershipEffect[], type: string): NodeId[] =>
  effects.flatMap(effect => (effect.type === 'send' && effect.frame.type === type ? [effect.peer] : []))
const of = (effects: readonly MembershipEffect[], type: string) => effects.filter(effect => effect.type === type)

/** A metered device that knows four hosts, and has links to `linked`. */
function device(...linked: NodeId[]): Bench {
  const at = bench({ record: record(nodeNumber(0), METERED).body })
  for (const node of hosts) at.hear({ kind: 'record', statement: record(node) })
  for (const peer of linked) at.give({ type: 'linkUp', peer })
  return at
}

/** Lets time pass, and answers every probe. */
function idle(at: Bench, ms: number): MembershipEffect[] {
  const all: MembershipEffect[] = []
  for (const end = at.now + ms; at.now < end;)
    for (const effect of at.pass(5_000)) {
      all.push(effect)
      if (effect.type === 'send' && effect.frame.type === 'probe')
        at.give({ type: 'frame', peer: effect.peer, frame: { ...effect.frame, type: 'ack', coordinate: ORIGIN } })
    }
  return all
}

test('an idle metered device probes and reports every four minutes, and syncs once an hour', () => {
  const effects = idle(device(a), HOUR + MINUTE)
  expect(sent(effects, 'probe')).toEqual(Array(16).fill(a))
  expect(of(effects, 'publish')).toHaveLength(15)
  expect(sent(effects, 'digest')).toEqual([a])
  expect([...of(effects, 'connect'), ...of(effects, 'heartbeat'), ...of(effects, 'disconnect')]).toEqual([])
})

test('it keeps its oldest link and releases the others, unless another host is its relay', () => {
  const at = device(a, b)
  expect(of(idle(at, 40_000), 'release')).toEqual([{ type: 'release', peer: b }])
  const relayed = `/ip4/192.0.2.2/tcp/7946/p2p/${b}/p2p-circuit` as Address
  at.give({ type: 'record', change: { addresses: [relayed] } })
  expect(of(idle(at, 40_000), 'release')).toEqual([{ type: 'release', peer: a }])
})

test('it gives up a silent link within five minutes, and then dials other hosts', () => {
  const at = device(a)
  idle(at, MINUTE)
  expect(of(at.pass(4 * MINUTE), 'disconnect')).toEqual([{ type: 'disconnect', peer: a }])
  at.give({ type: 'linkDown', peer: a })
  expect(of(at.pass(2_000), 'connect')).toHaveLength(3)
})

test('it syncs when it needs health reports, but no more often than other hosts do', () => {
  const at = device(a)
  idle(at, MINUTE)
  const digests = Array.from({ length: 12 }).flatMap(() => {
    at.give({ type: 'refresh' })
    return sent(idle(at, 5_000), 'digest')
  })
  expect(digests).toEqual([a, a])
})

test('its member table counts as synced again only once the sync that it needs has ended', () => {
  const at = device(a)
  const receiveOffer = () => at.give({ type: 'frame', peer: a, frame: { type: 'offer', members: [], documents: [] } })
  const hasSynced = () => at.machine.hasSynced(millis(at.now))
  receiveOffer()
  idle(at, MINUTE)
  expect(hasSynced()).toBe(true)
  at.give({ type: 'refresh' })
  expect(hasSynced()).toBe(false)
  receiveOffer()
  expect(hasSynced()).toBe(true)

  // A neighbour whose table is the same does not answer.
  idle(at, MINUTE)
  at.give({ type: 'refresh' })
  idle(at, 5_000)
  expect(hasSynced()).toBe(true)
})

test('it dials the lost hosts if its neighbour may be the one that is cut off', () => {
  const at = device(a)
  const dialledAfterLosing = (node: NodeId): NodeId[] => {
    at.hear({ kind: 'suspicion', statement: suspicion(node), observer: a })
    const effects = idle(at, 3 * MINUTE)
    expect(at.status(node)).toBe('failed')
    return [...new Set(of(effects, 'connect').map(({ peer }) => peer))].sort()
  }
  expect(dialledAfterLosing(b)).toEqual([])
  expect(dialledAfterLosing(hosts[2])).toEqual([b, hosts[2]].sort())
})

test('it lists other devices as alive between its syncs, and syncs at the usual rate with one on its LAN', () => {
  const at = device(a)
  const [near, far] = [nodeNumber(8), nodeNumber(9)]
  for (const node of [near, far]) at.hear({ kind: 'record', statement: record(node, METERED) })
  idle(at, HOUR)
  expect(at.status(far)).toBe('alive')
  at.give({ type: 'linkDown', peer: a })
  at.give({ type: 'linkUp', peer: near })
  expect(sent(at.pass(5 * MINUTE), 'digest').length).toBeGreaterThan(5)
})

test('it announces itself every minute again once it is no longer metered', () => {
  const at = device(a)
  at.give({ type: 'record', change: { metered: undefined } })
  at.pass(1_000)
  expect(of(idle(at, 3 * MINUTE), 'publish')).toHaveLength(3)
})

test('an always-on host never starts a sync with a metered device, and lists it as away after eight minutes', () => {
  const at = bench()
  at.hear({ kind: 'record', statement: record(a, METERED) })
  at.give({ type: 'linkUp', peer: a })
  expect(of(at.pass(7 * MINUTE), 'send')).toEqual([])
  expect(at.machine.member(a)).toMatchObject({ status: 'alive', metered: true })
  at.pass(2 * MINUTE)
  expect(at.status(a)).toBe('away')
  at.hear({ kind: 'vitals', statement: healthReport(a) })
  expect(at.status(a)).toBe('alive')
})

test('a host that is not intermittent cannot call itself metered', () => {
  const at = bench()
  at.hear({ kind: 'record', statement: record(a, { metered: true }) })
  at.give({ type: 'linkUp', peer: a })
  expect(at.machine.member(a)!.metered).toBeUndefined()
})

test.each([
  [true, [[a], [b], [a]]],
  [false, [[b], [b], [b]]],
])('only the metered end polls over its link, once an hour (metered: %s)', (isMetered, expected) => {
  const filter = createPollFilter({ isSelfMetered: () => isMetered, isMeteredLink: peer => peer === a })
  expect(filter(0, [b])).toEqual([b])
  expect([0, HOUR - 1, HOUR].map(now => filter(now, [a, b]))).toEqual(expected)
})

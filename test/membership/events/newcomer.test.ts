import { expect, test } from 'vitest'
import {
  createEvents,
  type Delivered,
  type EventsEffect,
  type EventsMachine,
  NO_EVENTS,
} from '../../../membership/index.ts'
import { decode, EVENT, type FleetEvent, LIMITS, millis, type NodeId, seededRandom } from '../../../protocol/index.ts'
import { nodeNumber, T0, unsigned } from '../support.ts'

const [member, newcomer, another] = [nodeNumber(0), nodeNumber(1), nodeNumber(2)]

const machineOf = (self: NodeId): EventsMachine =>
  createEvents({
    self,
    random: seededRandom(1),
    now: millis(T0),
    state: NO_EVENTS,
    kept: [],
    sign: (kind, body) => unsigned(kind, body, T0),
    knows: () => true,
    open(bytes) {
      const [, clock, body] = decode(bytes, LIMITS.event) as [string, number, FleetEvent]
      return { ...unsigned(EVENT, body, clock), bytes }
    },
  })

/** Simulates a fleet's first member and two new nodes. Frames are queued until `run` delivers them. */
function pair() {
  const machines = new Map([member, newcomer, another].map(id => [id, machineOf(id)]))
  const onTheWay: { from: NodeId; to: NodeId; frame: Uint8Array }[] = []
  const all = new Map<NodeId, Delivered[]>([member, newcomer, another].map(id => [id, []]))
  const deliveredTo = (id: NodeId): Delivered[] => all.get(id)!
  const delivered = deliveredTo(newcomer)
  let now = T0
  const perform = (self: NodeId, effect: EventsEffect): void => {
    if (effect.type === 'send') onTheWay.push({ from: self, to: effect.peer, frame: effect.frame })
    if (effect.type === 'deliver') deliveredTo(self).push(effect.event)
  }
  const step = (self: NodeId, input: Parameters<EventsMachine['step']>[1]): void => {
    for (const effect of machines.get(self)!.step(millis(now), input)) perform(self, effect)
  }
  step(member, { type: 'founder' })
  return {
    delivered,
    deliveredTo,
    meet(self: NodeId, peer: NodeId): void {
      step(self, { type: 'linkUp', peer })
    },
    /** Restarts a node without its stored state. */
    lose(self: NodeId): void {
      machines.set(self, machineOf(self))
      const other = self === member ? newcomer : member
      step(other, { type: 'linkDown', peer: self })
      step(self, { type: 'linkUp', peer: other })
      step(other, { type: 'linkUp', peer: self })
    },
    fire(name: string): void {
      step(member, { type: 'fire', name, payload: new Uint8Array(), coalesce: false })
    },
    /** Advances time by `seconds`, delivering queued frames. */
    run(seconds: number): void {
      for (const end = now + seconds * 1_000; now < end; now += 100) {
        for (const { from, to, frame } of onTheWay.splice(0)) step(to, { type: 'frame', peer: from, frame })
        for (const self of machines.keys()) step(self, { type: 'wake' })
      }
    },
  }
}

const seen = (kept: readonly Delivered[]): string[] =>
  kept.map(({ statement, told }) => `${statement.body.name} ${told}`)

test('a new node marks events fired before it joined as history, and later events as live', () => {
  const { meet, fire, run, delivered } = pair()
  fire('before')
  meet(member, newcomer)
  fire('after')
  meet(newcomer, member)
  run(60)
  expect(seen(delivered)).toEqual(['before false', 'after true'])
})

test('a new node treats events fired between connecting and its first sync as live, not as history', () => {
  const { meet, fire, run, delivered } = pair()
  meet(member, newcomer)
  for (let n = 0; n < 20; n++) fire(`event ${n}`)
  meet(newcomer, member)
  run(60)
  expect(seen(delivered)).toEqual(Array.from({ length: 20 }, (_, n) => `event ${n} true`))
})

test('a new node marks events from before it joined as old, even if its first peer is also new', () => {
  const { meet, fire, run, delivered, deliveredTo } = pair()
  for (let n = 0; n < 3; n++) fire(`old ${n}`)
  meet(newcomer, another)
  meet(another, newcomer)
  run(5)
  meet(newcomer, member)
  meet(member, newcomer)
  run(5)
  fire('new')
  run(60)
  for (const each of [delivered, deliveredTo(another)])
    expect(seen(each)).toEqual(['old 0 false', 'old 1 false', 'old 2 false', 'new true'])
})

test('a peer still receives new events from a node that has lost its event state', () => {
  const { meet, fire, run, delivered, lose } = pair()
  for (const [a, b] of [
    [member, newcomer],
    [newcomer, member],
  ] as const)
    meet(a, b)
  run(1)
  for (let n = 0; n < 3; n++) fire(`old ${n}`)
  run(1)
  lose(member)
  run(1)
  fire('new')
  run(60)
  expect(seen(delivered).at(-1)).toBe('new true')
})

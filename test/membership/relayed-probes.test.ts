import { expect, test } from 'vitest'
import { ORIGIN } from '../../membership/coordinates/vivaldi.ts'
import type { MembershipEffect } from '../../membership/index.ts'
import { decodeGossip, type Frame } from '../../membership/state/frames.ts'
import {
  type Coordinate,
  decode,
  type HealthReport,
  LIMITS,
  packCoordinate,
  unpackCoordinate,
} from '../../protocol/index.ts'
import { type Bench, bench, healthReport, nodeNumber, record } from './support.ts'

// Tests how a node handles direct and indirect probes, and how it learns coordinates from acks.

const [PEER, SUBJECT] = [nodeNumber(1), nodeNumber(2)]
/** A coordinate whose values are exact in single precision, so encoding does not change them. */
const place: Coordinate = { vector: [0.0078125, 0, 0, 0, 0, 0, 0, 0], error: 0.25, adjustment: 0, height: 0.0078125 }

const known = (...links: (typeof PEER)[]): Bench => {
  const one = bench()
  for (const node of [PEER, SUBJECT]) one.hear({ kind: 'record', statement: record(node) })
  for (const peer of links) one.give({ type: 'linkUp', peer })
  return one
}
const frames = (effects: readonly MembershipEffect[], peer: typeof PEER): Frame[] =>
  effects.flatMap(effect => (effect.type === 'send' && effect.peer === peer ? [effect.frame] : []))
const hear = (one: Bench, peer: typeof PEER, frame: Frame): MembershipEffect[] =>
  one.give({ type: 'frame', peer, frame })

test("answers a probe at once with an ack that carries this node's network coordinate", () => {
  const one = known(PEER)
  const [answer] = frames(hear(one, PEER, { type: 'probe', serial: 9 }), PEER)
  expect(answer).toMatchObject({ type: 'ack', serial: 9, coordinate: { error: 1.5 } })
})

test("forwards an indirect probe and returns the ack with the requester's sequence number", () => {
  const one = known(PEER, SUBJECT)
  const [probe] = frames(hear(one, PEER, { type: 'relay', serial: 5, subject: SUBJECT }), SUBJECT)
  expect(probe).toMatchObject({ type: 'probe' })
  const { serial } = probe as { serial: number }
  const effects = hear(one, SUBJECT, { type: 'ack', serial, coordinate: ORIGIN })
  expect(frames(effects, PEER)).toContainEqual({ type: 'relayed', serial: 5, alive: true })
})

test('nacks an indirect probe if the node to be probed is not connected or does not reply', () => {
  const unlinked = known(PEER)
  expect(frames(hear(unlinked, PEER, { type: 'relay', serial: 5, subject: SUBJECT }), PEER)).toContainEqual({
    type: 'relayed',
    serial: 5,
    alive: false,
  })
  const silent = known(PEER, SUBJECT)
  hear(silent, PEER, { type: 'relay', serial: 6, subject: SUBJECT })
  expect(frames(silent.pass(450), PEER)).toContainEqual({ type: 'relayed', serial: 6, alive: false })
})

test("an ack records the peer's RTT and coordinate and updates the local coordinate", () => {
  const one = known(PEER)
  expect(one.machine.member(PEER)).toMatchObject({ rttMs: null, coordinate: null })
  let serial: number | undefined
  for (let waited = 0; serial === undefined && waited < 3_000; waited += 10) {
    const probe = frames(one.pass(10), PEER).find(frame => frame.type === 'probe')
    if (probe?.type === 'probe') serial = probe.serial
  }
  one.now += 20
  hear(one, PEER, { type: 'ack', serial: serial!, coordinate: place })
  expect(one.machine.member(PEER)!.rttMs).toBeGreaterThanOrEqual(20)
  expect(one.machine.member(PEER)!.coordinate).toEqual(place)
  expect(one.machine.member(one.self)!.coordinate!.error).toBeLessThan(1.5)
})

test('learns a coordinate from a health report and keeps it if a later report omits it', () => {
  const one = known()
  one.hear({ kind: 'vitals', statement: healthReport(SUBJECT, { coordinate: packCoordinate(place) }) })
  expect(one.machine.member(SUBJECT)!.coordinate).toEqual(place)
  one.hear({ kind: 'vitals', statement: healthReport(SUBJECT, { seq: 2 }) })
  expect(one.machine.member(SUBJECT)!.coordinate).toEqual(place)
})

test("gossips this node's network coordinate only a few times, after an initial delay", () => {
  const one = known(PEER)
  const said: number[] = []
  for (let tick = 0; tick < 60_000; tick += 10) {
    const effects = one.pass(10)
    for (const frame of frames(effects, PEER))
      if (frame.type === 'probe') {
        one.now += 4
        effects.push(...hear(one, PEER, { type: 'ack', serial: frame.serial, coordinate: place }))
      }
    // Simulate a heartbeat, so that the peer is never suspected.
    if (tick % 500 === 0) effects.push(...one.give({ type: 'heard', peer: PEER }))
    for (const effect of effects) {
      if (effect.type !== 'publish') continue
      const [kind, bytes] = decodeGossip(effect.message)
      if (kind !== 'vitals') continue
      const [, , body] = decode(bytes, LIMITS.healthReport) as [string, number, HealthReport]
      expect(unpackCoordinate(body.coordinate!)).toBeDefined()
      said.push(tick)
    }
  }
  expect(said.length).toBeGreaterThanOrEqual(1)
  expect(said.length).toBeLessThanOrEqual(4)
  expect(said[0]).toBeGreaterThanOrEqual(5_000)
})

import { expect, test } from 'vitest'
import { createIndirectProbes } from '../../../membership/detector/indirect-probes.ts'
import { lan } from '../../../membership/profiles.ts'
import { millis } from '../../../protocol/index.ts'
import { nodeNumber, T0 } from '../support.ts'

const [ASKER, SUBJECT] = [nodeNumber(1), nodeNumber(2)]
const now = millis(T0)

test("routes an ack to the requester once, with the requester's sequence number", () => {
  const relays = createIndirectProbes(lan())
  const serial = relays.begin(now, ASKER, 7, SUBJECT)!
  expect(relays.answered(serial, SUBJECT)).toMatchObject({ asker: ASKER, serial: 7 })
  expect(relays.answered(serial, SUBJECT)).toBeUndefined()
})

test('ignores an ack from the wrong node or with an unknown sequence number', () => {
  const relays = createIndirectProbes(lan())
  const serial = relays.begin(now, ASKER, 7, SUBJECT)!
  expect(relays.answered(serial, ASKER)).toBeUndefined()
  expect(relays.answered(7, SUBJECT)).toBeUndefined()
  expect(relays.answered(serial, SUBJECT)).toBeDefined()
})

test('gives up on an indirect probe early enough to send a nack before the requester times out', () => {
  const profile = lan()
  const relays = createIndirectProbes(profile)
  relays.begin(now, ASKER, 7, SUBJECT)
  const due = relays.nextAt()
  expect(due - now).toBeLessThan(profile.probeTimeout)
  expect(relays.expired(millis(due - 1))).toEqual([])
  expect(relays.expired(millis(due))).toMatchObject([{ asker: ASKER, serial: 7, subject: SUBJECT }])
  expect(relays.expired(millis(due))).toEqual([])
  expect(relays.nextAt()).toBe(Number.POSITIVE_INFINITY)
})

test('caps pending indirect probes at 256 and frees capacity when they expire', () => {
  const relays = createIndirectProbes(lan())
  const begun = Array.from({ length: 300 }, (_, n) => relays.begin(now, ASKER, n, SUBJECT))
  expect(begun.filter(serial => serial !== undefined)).toHaveLength(256)
  relays.expired(millis(now + 1_000))
  expect(relays.begin(now, ASKER, 1, SUBJECT)).toBeDefined()
})

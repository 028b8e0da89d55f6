import { expect, test } from 'vitest'
import { decodeGossip, type VerifiedStatement } from '../../../membership/index.ts'
import { HEALTH_REPORT } from '../../../protocol/index.ts'
import { bench, dismissal, healthReport, nodeNumber, record, T0, unsigned } from '../support.ts'

const HOUR = 3_600_000
const DAY = 24 * HOUR
const [device, server] = [nodeNumber(1), nodeNumber(2)]
const serverRecord: VerifiedStatement = { kind: 'record', statement: record(server) }
const signedAgo = (age: number, seq = 1): VerifiedStatement[] => [
  { kind: 'record', statement: record(device, { class: 'intermittent', seq }, T0 - age) },
  { kind: 'vitals', statement: unsigned(HEALTH_REPORT, healthReport(device, { seq }).body, T0 - age) },
]

test.each([
  [HOUR, 'away'],
  [2 * DAY, 'overdue'],
  [100 * DAY, undefined],
])('after a daemon restart, a device last heard from %i ms ago has the status %s', (age, status) => {
  const at = bench()
  at.give({ type: 'restore', validForMs: DAY, statements: signedAgo(age) })
  expect(at.status(device)).toBe(status)
  expect(at.machine.invariants()).toEqual([])
})

test('a restarted host does not mark a device as alive on a record signed while the host was down', () => {
  const at = bench()
  at.give({ type: 'restore', validForMs: DAY, statements: signedAgo(2 * DAY) })
  at.hear(signedAgo(HOUR, 2)[0])
  expect(at.status(device)).toBe('away')
  // Later records are live gossip, even if the device's clock is slow.
  at.hear(signedAgo(HOUR, 3)[0])
  expect(at.status(device)).toBe('alive')
})

test('a pruned device stays pruned after a restart, and the saved device list omits always-on hosts', () => {
  const at = bench()
  const pruned = { kind: 'dismissal', statement: dismissal(device, { prune: true }) } as const
  at.give({ type: 'restore', validForMs: DAY, statements: [...signedAgo(2 * DAY), pruned] })
  at.hear(serverRecord)
  expect(at.status(device)).toBeUndefined()
  expect(at.machine.devices().messages.map(each => decodeGossip(each)[0])).toEqual(['record', 'vitals', 'dismissal'])
})

test('an intermittent host does not persist the records of other intermittent hosts', () => {
  const at = bench({ record: record(nodeNumber(0), { class: 'intermittent' }).body })
  at.hear(signedAgo(0)[0])
  expect(at.machine.devices().messages).toEqual([])
})

test.each([
  { days: 3, isAlone: false, status: 'overdue' },
  { days: 7, isAlone: false, status: undefined },
  { days: 30, isAlone: true, status: 'overdue' },
])('a host suspended for $days days lists a device as $status (sole server: $isAlone)', ({ days, isAlone, status }) => {
  const at = bench()
  at.hear(signedAgo(0)[0])
  if (!isAlone) at.hear(serverRecord)
  at.now += days * DAY
  at.give({ type: 'wake', late: 0 })
  expect([at.status(device), at.status(server)]).toEqual([status, undefined])
})

test('a restarted host keeps the expiry of its saved device list until it hears from a member', () => {
  const at = bench()
  at.give({ type: 'restore', validForMs: DAY, statements: signedAgo(HOUR) })
  expect([at.machine.isRestored(device), at.machine.devices().validForMs]).toEqual([true, DAY])
  at.hear(signedAgo(0, 2)[0])
  expect([at.machine.isRestored(device), at.machine.devices().validForMs]).toEqual([false, Number.POSITIVE_INFINITY])
})

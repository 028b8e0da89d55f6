import { expect, test } from 'vitest'
import { type Accrual, createAccrual } from '../../../membership/detector/accrual.ts'

/** Simulates `rounds` probe rounds, each with five probed nodes and `late` false alarms. */
function after(rounds: number, late: number, accrual = createAccrual()): Accrual {
  for (let round = 0; round < rounds; round++) {
    for (let count = 0; count < late; count++) accrual.falseAlarm()
    accrual.round(5)
  }
  return accrual
}
/** Returns how many probes, one per interval, a daemon must miss to be suspected while its host still accepts TCP. */
function probesNeeded(accrual: Accrual, members: number): number {
  let probes = 1
  while (!accrual.isSignificant({ intervals: 1 + probes, probes, tcpProbes: 0 }, members)) probes += 1
  return probes
}

test('the number of missed probes needed to suspect a node grows logarithmically with fleet size', () => {
  expect([3, 100, 1_000, 10_000].map(members => probesNeeded(createAccrual(), members))).toEqual([1, 1, 2, 3])
})

test('suspects a node after a single failed TCP probe, even in a fleet of 20,000', () => {
  expect(createAccrual().isSignificant({ intervals: 1.6, probes: 1, tcpProbes: 1 }, 20_000)).toBe(true)
})

test('requires more missed probes during packet loss and fewer once it ends', () => {
  const accrual = after(30, 1)
  expect(probesNeeded(accrual, 1_000)).toBe(4)
  expect(probesNeeded(after(30, 0, accrual), 1_000)).toBe(2)
})

test('needs at most twelve missed probes to suspect a node, even if false alarms are frequent', () => {
  expect(probesNeeded(after(1_000, 50), 20_000)).toBe(12)
})

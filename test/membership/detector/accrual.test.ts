import { expect, test } from 'vitest'
import { type Accrual, createAccrual } from '../../../membership/detector/accrual.ts'

/** Goes through so many rounds, in each of which `late` of five subjects were missed and then heard. */
function after(rounds: number, late: number, accrual = createAccrual()): Accrual {
  for (let round = 0; round < rounds; round++) {
    for (let count = 0; count < late; count++) accrual.falseAlarm()
    accrual.round(5)
  }
  return accrual
}
/** How many probes of an interval each a daemon has to leave unanswered while its host answers. */
function probesNeeded(accrual: Accrual, members: number): number {
  let probes = 1
  while (!accrual.isSignificant({ intervals: 1 + probes, probes, tcpProbes: 0 }, members)) probes += 1
  return probes
}

test('a larger fleet is told of a silence later, by the logarithm of its size', () => {
  expect([3, 100, 1_000, 10_000].map(members => probesNeeded(createAccrual(), members))).toEqual([1, 1, 2, 3])
})

test('a host that answers no knock is told of at once, in the largest fleet too', () => {
  expect(createAccrual().isSignificant({ intervals: 1.6, probes: 1, tcpProbes: 1 }, 20_000)).toBe(true)
})

test('an observer waits longer while it sees loss, and no longer once that is over', () => {
  const accrual = after(30, 1)
  expect(probesNeeded(accrual, 1_000)).toBe(4)
  expect(probesNeeded(after(30, 0, accrual), 1_000)).toBe(2)
})

test('subjects that are late all the time hold it up for a dozen probes at most', () => {
  expect(probesNeeded(after(1_000, 50), 20_000)).toBe(12)
})

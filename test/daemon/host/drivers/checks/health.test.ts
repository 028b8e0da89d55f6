import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { addResult, healthOf, UNKNOWN } from '../../../../../daemon/host/drivers/checks/health.ts'

const looks = (results: readonly boolean[], thresholds = { failures: 3, successes: 1 }) =>
  results.reduce((tally, ok) => addResult(tally, ok ? undefined : 'answered 500', thresholds), UNKNOWN)
const one = (tally: ReturnType<typeof looks>) => healthOf([{ name: 'http', tally }])

describe('health status', () => {
  it('reports unknown until every check has passed', () => {
    expect(one(UNKNOWN)).toEqual({ health: 'unknown', reason: 'check http has not passed yet' })
    expect(one(looks([false]))).toEqual({
      health: 'unknown',
      reason: 'check http has not passed yet: answered 500',
    })
    expect(one(looks([false, true])).health).toBe('passing')
  })

  it('a check that reaches its failure threshold is reported as failing, with its name and error', () => {
    expect(one(looks([true, false, false])).health).toBe('passing')
    expect(one(looks([true, false, false, false]))).toEqual({ health: 'failing', reason: 'check http: answered 500' })
  })

  it('recovers only after the configured number of consecutive successes', () => {
    const thresholds = { failures: 1, successes: 2 }
    expect(one(looks([true, true, false, true], thresholds))).toEqual({
      health: 'failing',
      reason: 'check http: answered 500',
    })
    expect(one(looks([true, true, false, true, true], thresholds)).health).toBe('passing')
  })

  it('reports a running program without checks as passing', () => {
    expect(healthOf([])).toEqual({ health: 'passing', reason: 'the program is running' })
  })

  it("a check's status changes only when consecutive successes or failures reach their threshold", async () => {
    const threshold = fc.integer({ min: 1, max: 5 })
    await fc.assert(
      fc.property(fc.array(fc.boolean(), { maxLength: 40 }), threshold, threshold, (results, failures, successes) => {
        // Reference model: the verdict comes from whichever threshold, successes or failures, was reached last.
        let verdict = 'waiting'
        for (let end = 1; end <= results.length; end++) {
          const tail = (ok: boolean, length: number): boolean =>
            end >= length && results.slice(end - length, end).every(result => result === ok)
          if (tail(true, successes)) verdict = 'passing'
          if (tail(false, failures)) verdict = 'failing'
        }
        expect(looks(results, { failures, successes }).verdict).toBe(verdict)
      }),
    )
  })
})

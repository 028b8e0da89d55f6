import { describe, expect, it } from 'vitest'
import { advance, UNKNOWN } from '../../../../../daemon/host/drivers/checks/health.ts'
import { imageChecks } from '../../../../../daemon/host/drivers/container/healthcheck.ts'
import type { settings } from '../../../../../protocol/index.ts'

const SECOND_NS = 1e9
const checksOf = (healthcheck: settings.Healthcheck | undefined, shell = ['/bin/sh', '-c']) =>
  imageChecks({ healthcheck, shell })

describe("an image's HEALTHCHECK", () => {
  it("runs CMD directly and CMD-SHELL in the image's shell", () => {
    expect(checksOf({ Test: ['CMD', '/check', 'a b'] })[0]!.argv).toEqual(['/check', 'a b'])
    expect(checksOf({ Test: ['CMD-SHELL', 'a | b'] }, ['bash', '-c'])[0]!.argv).toEqual(['bash', '-c', 'a | b'])
  })

  it.each([undefined, {}, { Test: [] }, { Test: ['NONE'] }, { Test: ['CMD'] }, { Test: ['HTTP', '/'] }])(
    'creates no check for %j',
    healthcheck => expect(checksOf(healthcheck)).toEqual([]),
  )

  it("applies Docker's defaults and clamps durations", () => {
    const Test = ['CMD', 'true']
    expect(checksOf({ Test, Interval: 0, Retries: 0 })).toMatchObject([{ interval: 30e3, timeout: 30e3, failures: 3 }])
    expect(checksOf({ Test, Timeout: 5 * SECOND_NS, Retries: 7 })).toMatchObject([{ timeout: 5000, failures: 7 }])
    expect(checksOf({ Test, Interval: 1, Timeout: 9e18 })).toMatchObject([{ interval: 100, timeout: 86_400_000 }])
  })

  /**
   * Simulates ten minutes of probes, and returns the time in seconds at which the check first reaches each verdict.
   * `works` decides whether the probe at a given time succeeds.
   */
  function verdicts(healthcheck: settings.Healthcheck, works: (second: number) => boolean): Record<string, number> {
    const [check] = checksOf({ Test: ['CMD', 'check'], ...healthcheck })
    const reached: Record<string, number> = {}
    for (let now = 0, tally = UNKNOWN; now < 600_000;) {
      const next = advance(tally, works(now / 1000) ? undefined : 'exit 1', check!, now)
      tally = next.tally
      if (tally.verdict !== 'waiting') reached[tally.verdict] ??= now / 1000
      now += next.wait
    }
    return reached
  }

  it('passes within a second of the container becoming ready, despite a 30 s interval', () => {
    expect(verdicts({}, second => second >= 34.5)).toEqual({ passing: 35 })
  })

  it('fails only after the start period and all retries, as Docker does', () => {
    expect(verdicts({}, () => false)).toEqual({ failing: 92 })
    expect(verdicts({ StartPeriod: 60 * SECOND_NS }, () => false)).toEqual({ failing: 152 })
  })

  it('ends the start period at the first success and then uses the normal interval', () => {
    expect(verdicts({ StartPeriod: 500 * SECOND_NS }, second => second < 10)).toEqual({ passing: 0, failing: 90 })
  })

  it('waits StartInterval between probes while the container is starting', () => {
    expect(verdicts({ StartInterval: 10 * SECOND_NS }, second => second > 1)).toEqual({ passing: 10 })
  })
})

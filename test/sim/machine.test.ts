import { expect, test, vi } from 'vitest'
import { seededRandom } from '../../protocol/index.ts'
import { BEHAVIOURS, PLANTED, type Schedule, simulate } from './machine/index.ts'
import { SWEEP, seedCount } from './seeds.ts'

vi.setConfig({ testTimeout: 600_000 })

const SEQUELS = [undefined, 'undo', 'fallback'] as const

/** Yields schedules with one fault each: a reset or a daemon kill, at each step of the first machine in turn. */
function* atEveryStep(planted?: Schedule['planted']): Generator<Schedule> {
  for (const behaviour of BEHAVIOURS.toReversed())
    for (const variant of behaviour === 'good'
      ? [{ ignoresTries: true }, ...SEQUELS.map(sequel => ({ sequel }))]
      : [{}]) {
      const calm: Schedule = { seed: 1, behaviour, ...variant, hosts: 2, faults: [] }
      for (let step = simulate(calm).steps; step > 0; step--)
        for (const fault of ['reset', 'kill'] as const) yield { ...calm, planted, faults: [[0, step, fault]] }
    }
}

test.each(BEHAVIOURS.filter(name => name !== 'good'))(
  'a bad system image (%s) boots only once in the group and is rolled back',
  behaviour => {
    expect(simulate({ seed: 1, behaviour, hosts: 3, faults: [] })).toMatchObject({
      violations: [],
      phase: 'rolled-back',
      bootsOfImage: 1,
      afterSequel: ['installed', 'installed', 'installed'],
    })
  },
)

test.each([
  { ignoresTries: false, bootsOfImage: 1, isImageDenied: true },
  { ignoresTries: true, bootsOfImage: 0, isImageDenied: false },
])('an image that panics is denied only if a boot loader has tried it: %o', ({ ignoresTries, ...result }) => {
  expect(simulate({ seed: 1, behaviour: 'panic', ignoresTries, hosts: 3, faults: [] })).toMatchObject({
    violations: [],
    phase: 'rolled-back',
    ...result,
  })
})

test.each([
  ['undo', 'installed'],
  ['fallback', 'good'],
] as const)('after a successful OS rollout followed by %s, every machine runs the "%s" image', (sequel, system) => {
  expect(simulate({ seed: 1, behaviour: 'good', sequel, hosts: 3, faults: [] })).toMatchObject({
    violations: [],
    phase: 'done',
    afterSequel: [system, system, system],
  })
})

test.runIf(SWEEP)('fleetd can still manage a machine after a reset or daemon crash at any step of an OS update', () => {
  const schedules = [...atEveryStep()]
  expect(schedules.length).toBeGreaterThan(400)
  for (const schedule of schedules) {
    const { violations, bootsOfImage } = simulate(schedule)
    expect(violations, JSON.stringify(schedule)).toEqual([])
    // A bad image boots twice if the machine is reset after the trial boot starts but before that boot is recorded.
    if (schedule.behaviour !== 'good') expect(bootsOfImage, JSON.stringify(schedule)).toBeLessThanOrEqual(2)
  }
})

test('all machines boot a system that fleetd can manage, despite many random resets', () => {
  for (let seed = 1; seed <= Number(process.env.MACHINE_SCHEDULES ?? seedCount(100)); seed++) {
    const random = seededRandom(seed)
    const faults = Array.from(
      { length: 1 + random.int(12) },
      () => [random.int(3), 1 + random.int(70), random.int(4) === 0 ? 'kill' : 'reset'] as const,
    )
    const behaviour = BEHAVIOURS[Math.max(0, random.int(8) - 3)]!
    const schedule = { seed, behaviour, sequel: SEQUELS[random.int(3)], hosts: 3, faults }
    expect(simulate(schedule).violations, JSON.stringify(schedule)).toEqual([])
  }
})

test.runIf(SWEEP).each([
  ['blessed-at-boot', /boot loop|cannot be managed/],
  ['no-timer', /cannot be managed/],
  ['endless-tries', /boot loop/],
  ['writes-good-slot', /half written/],
  ['trusts-record', /it booted installed, and reports/],
  ['assumes-tried', /never booted is denied/],
  ['forgets-commit', /went back after the commit|rebooted/],
] satisfies [keyof typeof PLANTED, RegExp][])('the checker detects the injected bug %s', (planted, violation) => {
  for (const schedule of atEveryStep(planted))
    if (simulate(schedule).violations.some(text => violation.test(text))) return
  expect.fail(`nothing reports that ${PLANTED[planted]}`)
})

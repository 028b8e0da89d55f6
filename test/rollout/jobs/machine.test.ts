import { expect, test } from 'vitest'
import { millis, type NodeId, seededRandom } from '../../../protocol/index.ts'
import {
  apply,
  createJobScheduler,
  isRefusal,
  type JobEffect,
  type JobHost,
  type JobInput,
  missedTimes,
} from '../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../ledger/fixtures.ts'
import { group } from '../ledger/group.ts'

const MINUTE = 60_000
const HOUR = 60 * MINUTE
const FIRST = Math.ceil(NOW / HOUR) * HOUR
const HOURLY = { schedule: '0 * * * *', timezone: 'UTC', timeout: 3 * HOUR }

function hostOf(ledger = group().roll('v1'), state: Partial<JobHost> = {}, seed = 1, index = 0) {
  const node = NODES[index] as NodeId
  const machine = createJobScheduler({ node, layer: 'app', runs: [], random: seededRandom(seed) })
  const host = { image: image('v1'), isInService: true, jobs: { report: HOURLY }, delayOf: () => 0, ...state }
  const self = {
    ledger,
    /** Whether the host receives the voters' replies. The voters commit the proposal either way. */
    hears: true,
    started: [] as Extract<JobEffect, { type: 'start' }>['run'][],
    declined: [] as string[],
    step(now: number, input: JobInput = { type: 'situation', app: ledger.app(), host }): void {
      for (const effect of machine.step(millis(now), input)) {
        if (effect.type === 'start') self.started.push(effect.run)
        if (effect.type === 'decline') self.declined.push(effect.cause)
        if (effect.type !== 'propose') continue
        const result = apply(ledger.value, effect.action, knownPlans)
        if (!isRefusal(result)) ledger.value = result
        self.step(now, { type: 'answered', action: effect.action, app: self.hears ? ledger.app() : null })
      }
    },
    request(now: number) {
      self.step(now)
      self.step(now, { type: 'request', job: 'report', id: now + seed })
    },
    end: (now: number) =>
      self.step(now, { type: 'ended', id: self.started.at(-1)!.id, result: { outcome: 'exited', code: 0 } }),
    hours: () => self.started.map(({ due }) => (due - FIRST) / HOUR),
    missed: (now: number) =>
      missedTimes(ledger.app(), 'report', HOURLY, millis(now)).map(({ from, count }) => [(from - FIRST) / HOUR, count]),
  }
  return self
}

test('starts a job up to five minutes late, and records it as missed after that', () => {
  const host = hostOf()
  for (const now of [FIRST - 1, FIRST, FIRST + HOUR + 4 * MINUTE, FIRST + 2 * HOUR + 6 * MINUTE]) {
    host.step(now)
    if (host.started.length > 0) host.end(now)
  }
  expect(host.hours()).toEqual([0, 1])
  expect(host.missed(FIRST + 2 * HOUR + MINUTE)).toEqual([])
  expect(host.missed(FIRST + 3 * HOUR + 6 * MINUTE)).toEqual([[2, 2]])
  expect(host.missed(FIRST + 500 * HOUR)).toEqual([[2, null]])
})

test('skips a scheduled run while the previous run is still active', () => {
  const host = hostOf()
  host.step(FIRST)
  host.step(FIRST + HOUR)
  host.end(FIRST + HOUR + MINUTE)
  host.step(FIRST + HOUR + 2 * MINUTE)
  host.step(FIRST + 2 * HOUR)
  expect(host.hours()).toEqual([0, 2])
  expect(host.missed(FIRST + 2 * HOUR)).toEqual([[1, 1]])
})

test('starts a job run once a quorum confirms that this host claimed it, even if the first reply was lost', () => {
  const host = hostOf()
  host.hears = false
  host.step(FIRST)
  host.step(FIRST + 5_000)
  expect(host.started).toEqual([])
  host.hears = true
  host.step(FIRST + 10_000)
  host.step(FIRST + 15_000)
  expect(host.hours()).toEqual([0])
})

test('a host that restarts after reserving a job run reports the run as lost and does not start it', () => {
  const before = hostOf()
  before.hears = false
  before.step(FIRST)
  const after = hostOf(before.ledger, {}, 2)
  after.step(FIRST + 1_000)
  expect(after.started).toEqual([])
  expect(after.ledger.app().jobs![0]!.runs).toMatchObject([{ due: FIRST, end: { outcome: 'lost' } }])
})

test.each([
  ['is out of service', { isInService: false }],
  ['runs an old release', { image: image('v0') }],
  ['waits for its turn', { delayOf: () => 2_000 }],
])('a host that %s does not start jobs', (_, state) => {
  const host = hostOf(undefined, state)
  host.step(FIRST + 1_000)
  expect(host.started).toEqual([])
})

test('a scheduled time that comes during a manual run waits for it, and is not used up', () => {
  const host = hostOf()
  host.request(FIRST - HOUR / 2)
  host.step(FIRST)
  expect(host.hours()).toEqual([-0.5])
  host.end(FIRST + MINUTE)
  expect(host.hours()).toEqual([-0.5, 0])
  expect(host.ledger.app().jobs![0]).toMatchObject({ used: [[FIRST, FIRST]], runs: [{ manual: true }, { end: null }] })
})

test('a manual run in the very millisecond of a scheduled one is a run of its own', () => {
  const host = hostOf()
  host.step(FIRST)
  host.end(FIRST)
  host.request(FIRST)
  host.end(FIRST)
  expect(host.ledger.app().jobs![0]!.runs.map(({ end }) => end?.outcome)).toEqual(['exited', 'exited'])
})

test('declines a request while the job runs, here or on another host', () => {
  const host = hostOf()
  host.request(FIRST)
  const other = hostOf(host.ledger, {}, 2, 1)
  other.request(FIRST + 1)
  expect([host.declined, other.declined]).toEqual([['running'], ['running']])
  host.end(FIRST + 2)
  other.step(FIRST + MINUTE)
  expect([host.hours(), other.hours()]).toEqual([[0], []])
})

test.each([
  ['is out of service', { isInService: false }],
  ['runs an old release', { image: image('v0') }],
  ['no longer has the job', { jobs: {} }],
])('a host that %s declines a request', (_, state) => {
  const host = hostOf(undefined, state)
  host.request(FIRST - HOUR / 2)
  expect(host).toMatchObject({ started: [], declined: ['not-ready'] })
})

test('a manual run whose grant went unheard starts once, when the host learns of it', () => {
  const host = hostOf()
  host.hears = false
  host.request(FIRST - HOUR / 2)
  expect(host).toMatchObject({ started: [], declined: ['no-quorum'] })
  host.hears = true
  for (const now of [FIRST - 20 * MINUTE, FIRST - 10 * MINUTE]) host.step(now)
  expect(host.hours()).toEqual([-0.5])
})

test('manual runs neither hide a missed time nor make one up', () => {
  const host = hostOf()
  host.step(FIRST)
  host.end(FIRST)
  for (let count = 0; count < 10; count++) {
    host.request(FIRST + HOUR + (10 + count) * MINUTE)
    host.end(FIRST + HOUR + (10 + count) * MINUTE)
    expect(host.missed(FIRST + HOUR + 30 * MINUTE)).toEqual([[1, 1]])
  }
})

import { beforeEach, describe, expect, test } from 'vitest'
import { type Awareness, createAwareness } from '../../../membership/detector/awareness.ts'
import {
  createSuspicionTimers,
  type SuspicionTimers,
  suspicionTimeout,
  unassignedTimeout,
} from '../../../membership/detector/suspect-to-failed.ts'
import type { Overlay } from '../../../membership/overlay/overlay.ts'
import { lan } from '../../../membership/profiles.ts'
import type { Member } from '../../../membership/state/members.ts'
import { createNodeIndex } from '../../../membership/state/node-index.ts'
import { millis, type NodeId, type Suspicion } from '../../../protocol/index.ts'
import { nodeNumber, record, suspicion, T0 } from '../support.ts'

const SIZE = 50
const SUBJECT = nodeNumber(1)
const [A, B, C, STRANGER] = [nodeNumber(11), nodeNumber(12), nodeNumber(13), nodeNumber(14)]
const profile = lan()
/**
 * Returns the nominal suspicion timeout in milliseconds when the given number of observers suspect the subject. The
 * actual timer may fire up to 20 ms earlier.
 */
const lasts = (observers: number): number => Math.round(suspicionTimeout(profile, SIZE, observers - 1))

let assigned: Set<NodeId>
let awareness: Awareness
let timers: SuspicionTimers
let member: Member
/** The member entry of observer B, for tests in which B is itself suspected. */
let observer: Member
beforeEach(() => {
  assigned = new Set([A, B, C])
  awareness = createAwareness()
  const overlay = {
    size: SIZE,
    mayObserve: (observer: NodeId) => assigned.has(observer),
    isLost: () => false,
    observersOf: () => [...assigned].map(nodeIndex.hold),
  }
  const nodeIndex = createNodeIndex()
  timers = createSuspicionTimers(profile, overlay as unknown as Overlay, awareness, nodeIndex, () => undefined)
  const memberOf = (node: NodeId): Member => ({
    id: node,
    row: nodeIndex.hold(node).row,
    entry: {
      node,
      record: record(node),
      healthReport: undefined,
      suspicions: new Map(),
      dismissals: [],
      suspected: true,
      key: { node, record: [1, 0, 1, 0], healthReport: null, claims: [] },
      high: 0,
      low: 0,
    },
    status: 'alive',
    since: millis(T0),
    heardAt: millis(T0),
    rtt: undefined,
    coordinate: undefined,
    missing: false,
    reaped: false,
    notifiedAt: 0,
  })
  member = memberOf(SUBJECT)
  observer = memberOf(B)
})

const doubt = (
  by: NodeId,
  after: number,
  change: Partial<Suspicion> = {},
  introduced = false,
  of: Member = member,
): void => {
  ;(of.entry.suspicions as Map<NodeId, unknown>).set(by, suspicion(of.id, change))
  timers.update(millis(T0 + after), of, introduced)
}
/** Returns the milliseconds from the first suspicion until the subject counts as failed. */
const failsAfter = (): number => Math.round(timers.failsAt(millis(T0), member) - T0)

describe('suspicions with "silence" evidence', () => {
  test('the suspicion timeout starts at its maximum and shrinks with each confirmation', () => {
    const seen: number[] = []
    for (const [index, observer] of [A, B, C].entries()) {
      doubt(observer, index)
      seen.push(failsAfter())
    }
    expect(seen).toEqual([lasts(1), lasts(2), lasts(3)])
    expect(seen[0]).toBeCloseTo(profile.suspicionMaxMult * lasts(3), -1)
    expect(seen[1]).toBeLessThan(seen[0]!)
  })

  test('does not count a repeated suspicion from the same observer as a confirmation', () => {
    doubt(A, 0)
    doubt(A, 500)
    expect(failsAfter()).toBe(lasts(1))
  })

  test('marks the member as failed once, when the timeout expires', () => {
    doubt(A, 0)
    doubt(B, 0)
    doubt(C, 0)
    expect(timers.suspected(member)).toBe(true)
    expect(timers.expire(millis(T0 + lasts(3) - 100))).toEqual([])
    expect(timers.expire(millis(T0 + lasts(3)))).toEqual([SUBJECT])
    expect(timers.expire(millis(T0 + 2 * lasts(3)))).toEqual([])
  })

  test('a newer record from the suspected member cancels the suspicion', () => {
    doubt(A, 0)
    ;(member.entry as { record: unknown }).record = record(SUBJECT, { seq: 2 })
    timers.update(millis(T0 + 100), member, false)
    expect(timers.suspected(member)).toBe(false)
    expect(failsAfter()).toBe(Number.POSITIVE_INFINITY)
    expect(timers.expire(millis(T0 + 10 * lasts(1)))).toEqual([])
  })

  test.each([
    [0, 1],
    [4, 2],
    [8, 3],
  ])('a local health score of %i multiplies the timeout by %i', (score, times) => {
    for (let n = 0; n < score; n += 1) awareness.refuted()
    doubt(A, 0)
    expect(failsAfter()).toBeCloseTo(times * lasts(1), -1)
  })

  test('for a newly discovered member, the timeout runs from when the suspicion was signed, not received', () => {
    doubt(A, 5_000, {}, true)
    expect(failsAfter()).toBe(lasts(1))
  })
})

describe('suspicions with "refused" evidence', () => {
  test('marks the member as failed if it does not refute the suspicion within a fixed grace period', () => {
    doubt(A, 0, { evidence: 'refused' })
    expect(failsAfter()).toBe(profile.refusedGrace)
  })

  test('starts the grace period when the member refuses a connection, not when it first stops responding', () => {
    doubt(A, 0)
    doubt(A, 1_000, { evidence: 'refused' })
    expect(failsAfter()).toBe(1_000 + profile.refusedGrace)
  })

  test('waits longer to mark a member as failed if the reporting node is not assigned to monitor it', () => {
    doubt(STRANGER, 0, { evidence: 'refused' })
    expect(timers.suspected(member)).toBe(false)
    expect(failsAfter()).toBe(Math.round(unassignedTimeout(profile, SIZE)))
    expect(failsAfter()).toBeGreaterThan(lasts(1))
  })
})

describe('confirmation thresholds', () => {
  test('two observers are enough to confirm that a member refuses connections', () => {
    doubt(A, 0, { evidence: 'unreachable' })
    doubt(B, 0, { evidence: 'refused' })
    expect(timers.isConfirmed(millis(T0), member, 'refused')).toBe(false)
    doubt(A, 100, { evidence: 'refused' })
    expect(timers.isConfirmed(millis(T0), member, 'refused')).toBe(true)
    expect(timers.isConfirmed(millis(T0), member, 'unreachable')).toBe(false)
  })

  test.each(['silence', 'unreachable'] as const)('three observers confirm a suspicion of type "%s"', evidence => {
    for (const observer of [A, B, C]) {
      expect(timers.isConfirmed(millis(T0), member, evidence)).toBe(false)
      doubt(observer, 0, { evidence })
    }
    expect(timers.isConfirmed(millis(T0), member, evidence)).toBe(true)
  })

  test('ignores refuted suspicions and those from nodes not assigned to monitor the member', () => {
    doubt(STRANGER, 0, { evidence: 'refused' })
    doubt(A, 0, { evidence: 'refused' })
    expect(timers.isConfirmed(millis(T0), member, 'refused')).toBe(false)
    doubt(B, 0, { evidence: 'refused' })
    expect(timers.isConfirmed(millis(T0), member, 'refused')).toBe(true)
    ;(member.entry as { record: unknown }).record = record(SUBJECT, { seq: 2 })
    timers.update(millis(T0 + 100), member, false)
    expect(timers.isConfirmed(millis(T0), member, 'refused')).toBe(false)
  })
})

test('the suspicion timer restarts if a member refutes a suspicion and the same peer suspects it again', () => {
  doubt(A, 0, { evidence: 'refused' })
  ;(member.entry as { record: unknown }).record = record(SUBJECT, { seq: 2 })
  doubt(A, 500, { seq: 2 })
  expect(failsAfter()).toBe(500 + lasts(1))
})

test("shortens a running suspicion timeout when the local node's health score recovers", () => {
  for (let n = 0; n < 8; n += 1) awareness.refuted()
  for (const observer of [A, B, C]) doubt(observer, 0)
  for (let n = 0; n < 8; n += 1) awareness.probeAnswered()
  expect(timers.nextAt()).toBeLessThanOrEqual(T0 + 1_000)
  timers.expire(millis(T0 + 1_000))
  expect(failsAfter()).toBe(lasts(3))
})

test("does not count a peer's suspicion until that peer is assigned to monitor the suspect", () => {
  doubt(A, 0)
  doubt(STRANGER, 0)
  expect(failsAfter()).toBe(lasts(1))
  assigned.add(STRANGER)
  timers.expire(millis(T0 + 1_500))
  expect(failsAfter()).toBe(lasts(2))
})

test('extends suspicion timeouts by the time for which the local process was paused', () => {
  doubt(A, 0)
  timers.postpone(millis(T0 + 9_000), 8_000)
  expect(failsAfter()).toBe(8_000 + lasts(1))
})

describe('suspicions with "unreachable" evidence', () => {
  const UNREACHABLE = { evidence: 'unreachable' } as const

  test('if three observers agree, marks the member as failed one grace period after the first suspicion', () => {
    doubt(A, 0, UNREACHABLE)
    expect(failsAfter()).toBe(lasts(1))
    doubt(B, 100, UNREACHABLE)
    expect(failsAfter()).toBe(lasts(2))
    doubt(C, 200, UNREACHABLE)
    expect(failsAfter()).toBe(profile.unreachableGrace)
  })

  test('marks the member as failed at once if the third observer reports it after the grace period', () => {
    doubt(A, 0, UNREACHABLE)
    doubt(B, 0, UNREACHABLE)
    doubt(C, 2 * profile.unreachableGrace, UNREACHABLE)
    expect(failsAfter()).toBe(2 * profile.unreachableGrace)
  })

  test('needs fewer confirmations when an observer is itself suspected', () => {
    doubt(A, 0, {}, false, observer)
    doubt(A, 0, UNREACHABLE)
    expect(failsAfter()).toBe(lasts(1))
    doubt(C, 0, UNREACHABLE)
    expect(failsAfter()).toBe(profile.unreachableGrace)
  })

  test('does not restart the suspicion timer when evidence changes from "silence" to "unreachable"', () => {
    doubt(A, 0)
    doubt(A, 300, UNREACHABLE)
    expect(failsAfter()).toBe(lasts(1))
    doubt(B, 300, UNREACHABLE)
    doubt(C, 300, UNREACHABLE)
    // Once three observers agree, the grace period counts from the first "unreachable" report.
    expect(failsAfter()).toBe(300 + profile.unreachableGrace)
  })
})

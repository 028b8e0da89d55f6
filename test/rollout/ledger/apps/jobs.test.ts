import { describe, expect, test } from 'vitest'
import { type NodeId, PRE_DEPLOY } from '../../../../protocol/index.ts'
import { lostRuns } from '../../../../rollout/duties/lost-runs.ts'
import {
  apply,
  decodeProposal,
  decodeValue,
  draftRecovery,
  encodeProposal,
  encodeValue,
  forbidden,
  isDenied,
  isRefusal,
  recovered,
  stalled,
} from '../../../../rollout/index.ts'
import { TestVoter } from '../../duties/voter.ts'
import { image, knownPlans, later, NODES, NOW } from '../fixtures.ts'
import { refused } from '../formats.ts'
import { type Group, grant, group, placedOn } from '../group.ts'

const [a, b, , outsider] = NODES as [NodeId, NodeId, NodeId, NodeId]
const MINUTE = 60_000

const claim = (node: NodeId, due: number, job = 'report') =>
  ({ type: 'claim', app: 'app', job, due, node, id: 7, timeout: MINUTE, schedule: '', now: NOW }) as const
const finish = (node: NodeId, due: number, job = 'report', code: number | null = 0) =>
  ({ ...claim(node, due, job), type: 'finish', outcome: code === null ? 'lost' : 'exited', code }) as const

/** Claims and finishes a job run with the clock set to `due`. Returns 'ran', or the refusal code. */
function runAt(ledger: Group, due: number, job?: string): string {
  for (const action of [claim(a, due, job), finish(a, due, job)]) {
    const result = apply(ledger.value, { ...action, now: due as never }, knownPlans)
    if (isRefusal(result)) return result.refused
    ledger.value = result
  }
  return 'ran'
}

/**
 * Returns how many job runs a voter marks as lost once host `b` has been in the state `member` for `ms` milliseconds.
 */
function lostAfter({ value }: Group, member: { status: string; group?: string }, ms: number): number {
  const { asked } = new TestVoter([lostRuns]).list(b, member).observe(value).wait(ms)
  return new Set(asked.map(action => action.type === 'finish' && action.outcome === 'lost' && action.id)).size
}

describe('scheduled jobs', () => {
  test('allows a job to run once per scheduled time, and never while it is already running', () => {
    const ledger = group().roll('v1').act(claim(a, NOW))
    expect(refused(ledger.value, claim(b, NOW))).toBe('unchanged')
    expect(refused(ledger.value, claim(b, NOW + MINUTE))).toBe('turn')
    expect(refused(ledger.value, claim(b, NOW, 'other'))).toBe('allowed')
    ledger.act(finish(a, NOW))
    expect([NOW, NOW + MINUTE].map(due => refused(ledger.value, claim(b, due)))).toEqual(['unchanged', 'allowed'])
  })

  test('does not repeat a job run after its history entry is pruned', () => {
    const ledger = group().roll('v1')
    const times = Array.from({ length: 30 }, (_, at) => NOW + at * MINUTE)
    expect(new Set(times.map(due => runAt(ledger, due)))).toEqual(new Set(['ran']))
    expect(new Set(times.map(due => runAt(ledger, due)))).toEqual(new Set(['unchanged']))
    expect(decodeValue(encodeValue(ledger.value))).toEqual(ledger.value)
  })

  test("keeps scheduling jobs after a voter's clock was temporarily a year ahead", () => {
    const ledger = group().roll('v1')
    const ahead = Array.from({ length: 20 }, (_, at) => NOW + 525_600 * MINUTE + at * 120 * MINUTE)
    const present = Array.from({ length: 20 }, (_, at) => NOW + (at + 1) * 120 * MINUTE)
    expect(new Set([NOW, ...ahead, ...present].map(due => runAt(ledger, due)))).toEqual(new Set(['ran']))
    expect(runAt(ledger, ahead[3]!)).toBe('unchanged')
  })

  test('refuses a job run on a host without a replica, or for a time far in the future', () => {
    const { value } = group().roll('v1', placedOn(a))
    expect(refused(value, claim(b, NOW))).toBe('turn')
    expect(refused(value, claim(a, NOW + 60 * MINUTE))).toBe('expired')
  })

  test('a member can start and finish only its own job runs', () => {
    const asker = { node: b, isInGroup: true } as never
    for (const action of [claim(a, NOW), finish(a, NOW)]) expect(forbidden('web', action, asker)).toBeDefined()
    for (const action of [claim(b, NOW), finish(b, NOW)]) expect(forbidden('web', action, asker)).toBeUndefined()
    expect(refused(group().roll('v1').act(claim(a, NOW)).value, finish(b, NOW))).toBe('stale')
    expect(decodeProposal(encodeProposal('web', claim(a, NOW)), undefined as never).action).toEqual(claim(a, NOW))
  })

  test('limits the number of job names stored per app', () => {
    const ledger = group().roll('v1')
    for (let at = 0; at < 100; at++) runAt(ledger, NOW, `job${at}`)
    expect(ledger.app().jobs).toHaveLength(33)
  })

  test('after a ledger recovery, rejects job runs that the lost voters may already have approved', () => {
    const found = { voters: [a], lost: [], members: [], planned: 1, now: later(MINUTE), chance: 0 }
    const ledger = group().roll('v1')
    ledger.value = recovered(draftRecovery(ledger.value, found))
    expect([NOW, NOW + 7 * MINUTE].map(due => runAt(ledger, due))).toEqual(['stale', 'ran'])
  })

  test('marks a run on a failed host as lost only after a timeout or after the host is written off', () => {
    const ledger = group().roll('v1').act(claim(b, NOW))
    expect([MINUTE, 2 * MINUTE].map(ms => lostAfter(ledger, { status: 'failed' }, ms))).toEqual([0, 1])
    ledger.act({ type: 'write-off', node: b, reason: '' })
    expect(lostAfter(ledger, { status: 'failed' }, 0)).toBe(1)
  })

  test('marks a job run as lost if its host is alive but reports no result before the timeout', () => {
    const ledger = group().roll('v1').act(claim(b, NOW))
    expect([MINUTE, 2 * MINUTE].map(ms => lostAfter(ledger, { status: 'alive' }, ms))).toEqual([0, 1])
  })
})

describe('pre-deploy commands', () => {
  const deploying = (rest = {}) =>
    group()
      .roll('v1')
      .start('v2', { preDeploy: true, ...rest })

  test('does not grant permits until the pre-deploy command has succeeded', () => {
    const ledger = deploying()
    expect(refused(ledger.value, grant(a, { app: 'app' }))).toBe('turn')
    ledger.act(claim(a, 2, PRE_DEPLOY))
    expect(refused(ledger.value, grant(a, { app: 'app', failing: true }))).toBe('turn')
    expect(stalled(ledger.app(), ledger.plan().body, later(600 * MINUTE))).toBeUndefined()
    expect(
      ledger
        .act(finish(a, 2, PRE_DEPLOY))
        .finish()
        .app().phase,
    ).toBe('done')
    expect(refused(ledger.value, claim(b, 2, PRE_DEPLOY))).toBe('unchanged')
  })

  test('refuses a run on a host outside the plan, during a pause, or if the plan has no pre-deploy command', () => {
    expect(refused(deploying().value, claim(outsider, 2, PRE_DEPLOY))).toBe('not-in-roster')
    expect(refused(deploying().order('pause').value, claim(a, 2, PRE_DEPLOY))).toBe('phase')
    expect(refused(group().roll('v1').start('v2').value, claim(a, 2, PRE_DEPLOY))).toBe('stale')
  })

  test.each([
    ['rolled-back', {}],
    ['aborted', { reversible: false }],
  ])('a failed preDeploy ends the rollout in phase %s without denylisting the image', (phase, rest) => {
    const ledger = deploying(rest)
      .act(claim(a, 2, PRE_DEPLOY))
      .act(finish(a, 2, PRE_DEPLOY, 1))
    expect(ledger.app()).toMatchObject({ phase, reason: { code: 'pre-deploy-failed' }, target: { image: image('v1') } })
    expect(isDenied(ledger.value, image('v2'))).toBe(false)
  })

  test('records a late result from a command that was presumed lost, but the deploy stays failed', () => {
    const ledger = deploying()
      .act(claim(a, 2, PRE_DEPLOY))
      .act(finish(a, 2, PRE_DEPLOY, null))
      .act(finish(a, 2, PRE_DEPLOY))
    expect(ledger.app()).toMatchObject({ phase: 'rolled-back', jobs: [{ runs: [{ end: { code: 0 } }] }] })
  })

  test('a pre-deploy command waits until the pre-deploy command of an aborted deploy has finished', () => {
    const ledger = deploying()
      .act(claim(a, 2, PRE_DEPLOY))
      .order('abort')
      .start('v3', { preDeploy: true })
    expect(refused(ledger.value, claim(b, 3, PRE_DEPLOY))).toBe('turn')
    ledger.act(finish(a, 2, PRE_DEPLOY))
    expect(refused(ledger.value, grant(a, { app: 'app' }))).toBe('turn')
    expect(refused(ledger.value, claim(b, 3, PRE_DEPLOY))).toBe('allowed')
  })

  test('marks the run as lost before its timeout if its host has failed or changed groups', () => {
    const ledger = deploying().act(claim(b, 2, PRE_DEPLOY))
    const members = [{ status: 'failed' }, { status: 'alive', group: 'other' }, { status: 'alive' }]
    expect(members.map(member => lostAfter(ledger, member, MINUTE))).toEqual([1, 1, 0])
  })

  test.each([
    ['rolled-back', () => deploying({ roster: [b], canary: 0 })],
    ['aborted', () => group().start('v2', { preDeploy: true, roster: [b], canary: 0 })],
  ])('the rollout ends as %s if no host is left to run the pre-deploy command', (phase, start) => {
    const app = start().act({ type: 'write-off', node: b, reason: '' }).app()
    expect(app).toMatchObject({ phase, reason: { code: 'no-host' } })
    expect(app.target?.image).not.toBe(image('v2'))
  })

  test('a ledger in the fleetd 0.2 format rejects a plan with a pre-deploy command', () => {
    expect(() => group('legacy').start('v1', { preDeploy: true })).toThrow(/upgraded/)
  })
})

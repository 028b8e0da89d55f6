import { expect, test } from 'vitest'
import { countSettled } from '../../../rollout/index.ts'
import { caseCount } from '../../sim/seeds.ts'
import { createWorld, type Host, image, planFor } from './world.ts'

const v1 = image('v1')
const v2 = image('v2')
const QUIET = { noQuorum: 0, crash: 0, flipFails: 0 }
const ROUGH = { noQuorum: 0.2, crash: 0.03, flipFails: 0.05 }

test('updates every host, at most maxUnavailable at a time', () => {
  const world = createWorld(7, 1, { healthy: () => true, faults: QUIET, initial: v1 })
  world.submit(planFor(world, { image: v2, maxUnavailable: 2 }))
  expect(world.run(() => world.rollout.phase === 'done', 600)).toBe(true)
  expect(world.hosts.map(host => host.current)).toEqual(world.hosts.map(() => v2))
  expect(world.maxDisrupted).toBe(2)
  expect(world.violations).toEqual([])
})

test('rolls back a failed canary without disrupting other hosts', () => {
  const world = createWorld(6, 2, { healthy: digest => digest !== v2, faults: QUIET, initial: v1 })
  world.submit(planFor(world, { image: v2, strategy: 'canary', canary: 1 }))
  expect(world.run(() => world.rollout.phase === 'rolled-back', 600)).toBe(true)
  expect(world.hosts.map(host => host.current)).toEqual(world.hosts.map(() => v1))
  expect(world.maxDisrupted).toBe(1)
  expect(world.value.denied).toContain(v2)
  expect(world.violations).toEqual([])
})

test('rolls back all hosts if the image fails on the last host', () => {
  const world = createWorld(6, 3, {
    healthy: (digest, host) => digest !== v2 || host !== 5,
    faults: QUIET,
    initial: v1,
  })
  world.submit(planFor(world, { image: v2, maxUnavailable: 1 }))
  expect(world.run(() => world.rollout.phase === 'rolled-back', 900)).toBe(true)
  expect(world.hosts.map(host => host.current)).toEqual(world.hosts.map(() => v1))
  expect(world.violations).toEqual([])
})

test('hosts that a rollback interrupts go back without counting as failed', () => {
  const world = createWorld(4, 5, { healthy: () => true, faults: QUIET, initial: v1 })
  world.submit(planFor(world, { image: v2, maxUnavailable: 3, minHealthy: 60_000, deadline: 120_000 }))
  expect(world.run(() => world.hosts.filter(({ current }) => current === v2).length === 3, 30)).toBe(true)
  world.act({ type: 'undo', reason: 'wrong release', now: world.now })
  expect(world.run(() => world.rollout.phase === 'rolled-back', 600)).toBe(true)
  expect(world.hosts.map(host => host.current)).toEqual(world.hosts.map(() => v1))
  expect(countSettled(world.rollout)).toEqual({ ok: 0, failed: 0 })
  expect(world.violations).toEqual([])
})

test('a daemon that is killed during an update resumes under the same permit', () => {
  const world = createWorld(3, 4, { healthy: () => true, faults: QUIET, initial: v1 })
  world.submit(planFor(world, { image: v2, maxUnavailable: 1 }))
  expect(world.run(() => world.hosts.some(host => host.machine.view().stage === 'flipping'), 600)).toBe(true)
  const host = world.hosts.find(candidate => candidate.machine.view().stage === 'flipping')!
  const token = host.machine.view().token
  world.setFaults({ ...QUIET, crash: 1 })
  expect(world.run(() => !host.alive || host.life > 0, 600)).toBe(true)
  world.setFaults(QUIET)
  expect(world.value.permits.map(permit => permit.token)).toContain(token)
  expect(world.run(() => world.rollout.phase === 'done', 600)).toBe(true)
  expect(world.violations).toEqual([])
})

test('a rollout stalled by a failing drain hook stays paused until an operator resumes it', () => {
  const world = createWorld(3, 6, {
    healthy: () => true,
    faults: QUIET,
    initial: v1,
    drains: host => (host === 1 ? 'failed' : 'ok'),
  })
  world.submit(planFor(world, { image: v2, maxUnavailable: 1, deadline: 60_000, progressDeadline: 60_000 }))
  world.run(() => false, 900)
  world.act({ type: 'stall', reason: '', now: world.now })
  expect(world.run(() => world.rollout.phase !== 'paused' || world.hosts[1]!.drains > 4, 3_600)).toBe(false)
  world.act({ type: 'resume', reason: '', now: world.now })
  expect(world.run(() => world.hosts[1]!.drains === 5, 10)).toBe(true)
})

test('a host that fails to drain backs off while others update, and retries as soon as the rollout is resumed', () => {
  let hook: 'ok' | 'failed' = 'failed'
  const world = createWorld(3, 6, {
    healthy: () => true,
    faults: QUIET,
    initial: v1,
    drains: host => (host === 1 ? hook : 'ok'),
  })
  const [, stubborn] = world.hosts as [Host, Host, Host]
  world.submit(planFor(world, { image: v2, maxUnavailable: 1 }))
  expect(world.run(() => false, 900)).toBe(false)
  expect(world.hosts.map(host => host.current)).toEqual([v2, v1, v2])
  // Backoffs of 30 s, 2 min and 8 min allow four attempts in 15 minutes.
  expect(stubborn.drains).toBe(4)
  expect(stubborn.machine.view().waitingFor).toMatch(/drain hook failed 4 times.*exit code 1/)
  hook = 'ok'
  for (const type of ['pause', 'resume'] as const) {
    world.act({ type, reason: 'its hook is mended', now: world.now })
    world.run(() => false, 5)
  }
  expect(world.run(() => world.rollout.phase === 'done', 30)).toBe(true)
  expect(world.violations).toEqual([])
})

test('runs with random crashes all finish within the disruption budget', () => {
  for (let seed = 0; seed < caseCount(200); seed++) {
    const bad = seed % 3 === 0
    const world = createWorld(5, 1000 + seed, { healthy: digest => !bad || digest !== v2, faults: ROUGH, initial: v1 })
    world.submit(planFor(world, { image: v2, maxUnavailable: 1 + (seed % 2), maxFailed: 1 }))
    world.run(() => world.rollout.phase === 'done' || world.rollout.phase === 'rolled-back', 300)
    world.setFaults(QUIET)
    const over = (): boolean => world.rollout.phase === 'done' || world.rollout.phase === 'rolled-back'
    expect(
      world.run(() => over() && world.value.permits.length === 0, 3_600),
      `seed ${seed}: ${world.rollout.phase} ${world.hosts.map(host => host.machine.view().stage)}`,
    ).toBe(true)
    expect(world.violations, `seed ${seed}`).toEqual([])
    if (bad) expect(world.rollout.phase, `seed ${seed}`).toBe('rolled-back')
  }
})

test('the invariant checker detects a host that goes down without a permit', () => {
  const world = createWorld(3, 5, { healthy: () => true, faults: QUIET, initial: v1 })
  world.submit(planFor(world, { image: v2, maxUnavailable: 1 }))
  world.run(() => false, 1)
  for (const host of world.hosts) host.disrupted = true
  world.run(() => false, 5)
  expect(world.violations.some(violation => violation.startsWith('I1'))).toBe(true)
  expect(world.violations.some(violation => violation.startsWith('I2'))).toBe(true)
})

const drift = { reason: 'drift: index.html (content)', due: true, ordered: false }
const settled = (seed: number, faults = QUIET) => {
  const world = createWorld(5, seed, { healthy: () => true, faults: QUIET, initial: v1 })
  world.submit(planFor(world, { image: v2, maxUnavailable: 1 }))
  expect(world.run(() => world.rollout.phase === 'done' && world.value.permits.length === 0, 900)).toBe(true)
  world.setFaults(faults)
  return world
}

test('between rollouts, nodes marked as drifted reinstall their image within the disruption budget', () => {
  const world = settled(11)
  for (const host of world.hosts.slice(1)) world.reinstall(host, drift)
  expect(
    world.run(() => world.hosts.every(host => host.reinstall === null) && world.value.permits.length === 0, 900),
  ).toBe(true)
  expect(world.hosts.map(host => host.flips)).toEqual([1, 2, 2, 2, 2])
  expect(world.hosts.map(host => host.current)).toEqual(world.hosts.map(() => v2))
  expect(world.maxDisrupted).toBe(1)
  expect(world.rollout).toMatchObject({ phase: 'done', generation: 1 })
  expect(world.violations).toEqual([])
})

test('the next rollout performs a deferred reinstall, even if the image is unchanged', () => {
  const world = settled(12)
  world.reinstall(world.hosts[2]!, { reason: 'hotfix: by hand', due: false, ordered: true })
  expect(world.run(() => world.hosts[2]!.reinstall === null, 120)).toBe(false)
  world.submit(planFor(world, { image: v2, maxUnavailable: 1 }))
  expect(world.run(() => world.rollout.phase === 'done', 900)).toBe(true)
  expect(world.hosts.map(host => host.flips)).toEqual([1, 1, 2, 1, 1])
  expect(world.violations).toEqual([])
})

test('a rollout that starts during a reinstall waits for it and respects the disruption budget', () => {
  const world = settled(13)
  world.reinstall(world.hosts[1]!, drift)
  expect(world.run(() => world.hosts[1]!.machine.view().stage === 'verifying', 300)).toBe(true)
  world.submit(planFor(world, { image: v1, maxUnavailable: 1 }))
  expect(world.run(() => world.rollout.phase === 'done', 900)).toBe(true)
  expect(world.hosts.map(host => host.current)).toEqual(world.hosts.map(() => v1))
  expect(world.maxDisrupted).toBe(1)
  expect(world.violations).toEqual([])
})

test('reinstalls every drifted node within the disruption budget, in runs with random faults', () => {
  for (let seed = 0; seed < caseCount(100); seed++) {
    const world = settled(5_000 + seed, ROUGH)
    for (const host of world.hosts)
      if ((seed + host.flips + world.hosts.indexOf(host)) % 2 === 0) world.reinstall(host, drift)
    if (seed % 4 === 0) world.run(() => world.hosts.some(host => host.machine.view().stage === 'draining'), 60)
    if (seed % 4 === 0) world.submit(planFor(world, { image: v1, maxUnavailable: 1, maxFailed: 9 }))
    world.run(() => world.hosts.every(host => host.reinstall === null), 300)
    world.setFaults(QUIET)
    const over = () => world.rollout.phase === 'done' && world.value.permits.length === 0
    expect(
      world.run(() => world.hosts.every(host => host.reinstall === null) && over(), 3_000),
      `seed ${seed}`,
    ).toBe(true)
    expect(world.violations, `seed ${seed}`).toEqual([])
  }
})

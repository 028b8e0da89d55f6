import { expect, test } from 'vitest'
import { lan, wan } from '../../membership/index.ts'
import { millis } from '../../protocol/index.ts'
import { assemble, createWorld, type Fault, type Host, type World, type WorldOptions } from './membership/index.ts'
import { runSchedule } from './membership/schedule.ts'
import { SWEEP, seedCount } from './seeds.ts'

// A subset of `npm run sim:membership -- --schedules 1000`, plus common operational scenarios.

test('membership invariants hold under random crashes, pauses, partitions and address changes', () => {
  for (let seed = 1; seed <= seedCount(50); seed++) expect(runSchedule({ seed })).toEqual([])
}, 120_000)

test.each([
  ['lan', lan()],
  ['wan', wan()],
])(
  'membership invariants hold with the longer timeouts of the %s profile',
  (_, profile) => {
    for (let seed = 1; seed <= seedCount(10); seed++) expect(runSchedule({ seed, profile })).toEqual([])
  },
  120_000,
)

test('a restarted node eventually forgets a member that was pruned while the node was down', () => {
  const world = fleet(10)
  const [witness, late, victim] = world.hosts.slice(2) as [Host, Host, Host]
  world.run(5_000)
  world.crash(victim)
  world.until('failed', everywhere(world, victim, 'failed'), 60_000)
  world.crash(late)
  world.dismiss(witness, victim, true)
  world.partition([[late]])
  world.start(late)
  world.run(2_000)
  const { machine } = late.process!
  expect(machine.knows(victim.id)).toBe(true)
  const statement = witness.process!.machine.record(victim.id)!
  machine.step(millis(world.now), { type: 'gossip', heard: { kind: 'record', statement } })
  world.run(2_000)
  world.heal()
  agree(world)
  expect([machine.status(victim.id), world.violations]).toEqual([undefined, []])
})

// Each invariant check must detect an injected bug.
test.runIf(SWEEP).each<[Fault, RegExp]>([
  ['epoch-not-persisted', /^M2: /],
  ['forgets-the-dead', /^M2: /],
  ['never-refutes', /^M2: /],
  ['ignores-revocations', /^M3: /],
])('the checker detects the injected bug %s', (fault, expected) => {
  // This seed passes without the injected bug.
  expect(runSchedule({ seed: 1, fault }).some(sentence => expected.test(sentence))).toBe(true)
})

test.each(SWEEP ? [10, 60] : [10])(
  'the checker detects diverging views among %i members if some ignore force-leave',
  nodes => {
    const world = fleet(nodes, { fault: 'ignores-dismissals', healthReport: 'never' })
    const [victim] = world.hosts.slice(5) as [Host]
    world.crash(victim)
    world.until('failed', everywhere(world, victim, 'failed'), 60_000)
    world.dismiss(world.hosts[2]!, victim, false)
    expect(() => agree(world)).toThrow(/seed 1: not of one view after/)
  },
)

test.each(SWEEP ? [10, 60] : [10])('the checker detects a pruned member that reappears (%i nodes)', nodes => {
  const world = fleet(nodes, { fault: 'believes-forgeries', healthReport: 'never' })
  const [victim] = world.hosts.slice(5) as [Host]
  world.crash(victim)
  world.until('failed', everywhere(world, victim, 'failed'), 60_000)
  world.dismiss(world.hosts[2]!, victim, true)
  world.run(30_000)
  expect(world.violations.some(sentence => sentence.startsWith('M3: '))).toBe(true)
})

test('the invariant checker detects a permanent partition if nodes never redial failed members', () => {
  const world = fleet(10, { fault: 'forgets-the-dead' })
  split(world)
  world.heal()
  expect(() => agree(world)).toThrow(/seed 1: not of one view after/)
})

const fleet = (
  nodes: number,
  rest: Pick<Partial<WorldOptions>, 'fault' | 'intermittent' | 'seed' | 'loss' | 'healthReport'> = {},
): World => {
  const world = createWorld({ seed: 1, nodes, profile: lan(), ...rest })
  assemble(world)
  return world
}
const agree = (world: World): number => world.until('of one view', world.agreed, 3 * lan().redialLast)
const statuses = (world: World, of: Host): (string | undefined)[] =>
  world
    .running()
    .filter(host => host !== of)
    .map(host => world.view(host, of)?.status)
const everywhere = (world: World, of: Host, status: string | undefined) => (): boolean =>
  statuses(world, of).every(seen => seen === status)
/** Partitions the fleet in half and waits until each half marks the other as failed. */
const split = (world: World): void => {
  const half = world.hosts.length / 2
  const sides = [world.hosts.slice(0, half), world.hosts.slice(half)] as const
  const gone = (from: readonly Host[], of: readonly Host[]): boolean =>
    from.every(host => of.every(other => world.view(host, other)?.status === 'failed'))
  world.partition(sides)
  world.until('split', () => gone(sides[0], sides[1]) && gone(sides[1], sides[0]), 300_000)
}

test.runIf(SWEEP)(
  'after a partition heals, stale gossip does not make nodes on the same side mark each other as failed',
  () => {
    for (let seed = 1; seed <= 3; seed++) {
      const wronged: string[] = []
      let healed = false
      const world = createWorld({
        seed,
        nodes: 60,
        profile: lan(),
        healthReport: 'synced',
        onEvent(host, of, event) {
          if (healed && event === 'failed' && host.index < 30 === of.index < 30)
            wronged.push(`${of.index} at ${host.index}`)
        },
      })
      world.startTogether()
      world.run(5_000)
      world.partition([world.hosts.slice(0, 30), world.hosts.slice(30)])
      world.run(seed % 2 === 0 ? 120_000 : 25_000)
      world.heal()
      healed = true
      agree(world)
      expect(wronged, `seed ${seed}`).toEqual([])
    }
  },
)

test('all members mark a killed node as failed, and as alive after it restarts', () => {
  const world = fleet(20)
  const [victim] = world.hosts.slice(7) as [Host]
  world.crash(victim)
  expect(world.until('failed', everywhere(world, victim, 'failed'), 60_000)).toBeLessThan(3_000)
  world.start(victim)
  agree(world)
  expect(world.violations).toEqual([])
})

test.each([3, 5, 20])('all members detect a powered-off host within three seconds in a fleet of %i', nodes => {
  for (let seed = 1; seed <= seedCount(5); seed++) {
    const world = fleet(nodes, { seed })
    // Run for a while first, so that the nodes that probe the victim have seen it respond.
    world.run(5_000)
    const [victim] = world.hosts.slice(1 + (seed % (nodes - 1))) as [Host]
    world.powerOff(victim)
    expect(world.until('failed', everywhere(world, victim, 'failed'), 60_000)).toBeLessThan(3_000)
    expect(world.violations).toEqual([])
  }
})

test.runIf(SWEEP)('detects every failure within six seconds when a quarter of the fleet loses power', () => {
  const world = createWorld({ seed: 1, nodes: 200, profile: lan(), healthReport: 'never' })
  world.startTogether()
  world.run(8_000)
  const dark = world.hosts.filter(({ index }) => index % 4 === 1)
  for (const host of dark) world.powerOff(host)
  world.until('failed', () => world.running().every(({ process }) => process!.failed.size === dark.length), 6_000)
  expect(world.running().every(({ process }) => dark.every(host => process!.failed.has(host)))).toBe(true)
})

test('does not mark a member as failed if its daemon freezes for ten seconds but its host still responds', () => {
  const world = fleet(20)
  const [sleeper] = world.hosts.slice(7) as [Host]
  world.run(5_000)
  world.pause(sleeper, 10_000)
  for (let tenths = 0; tenths < 150; tenths++) {
    world.run(100)
    expect(statuses(world, sleeper)).not.toContain('failed')
  }
  agree(world)
})

test.runIf(SWEEP)(
  'does not mark any member as failed during ten minutes of 20% packet loss',
  () => {
    const world = fleet(20, { loss: 0.2 })
    for (let seconds = 0; seconds < 600; seconds++) {
      world.run(1_000)
      for (const host of world.hosts) expect(statuses(world, host)).not.toContain('failed')
    }
  },
  60_000,
)

test.runIf(SWEEP)(
  'at 30% packet loss, members rarely suspect a live host and still detect a dead one',
  () => {
    const world = createWorld({ seed: 1, nodes: 150, profile: lan(), healthReport: 'never', loss: 0.3 })
    world.startTogether()
    world.run(15_000)
    const before = world.sent.statements
    world.run(20_000)
    // The target rate is one false suspicion and one refutation per second.
    expect((world.sent.statements - before) / 20).toBeLessThan(4)
    const victim = world.hosts[7]!
    world.powerOff(victim)
    world.until('failed', everywhere(world, victim, 'failed'), 30_000)
    expect(world.violations).toEqual([])
  },
  60_000,
)

test('all members see each other as alive again after one daemon freezes for four seconds', () => {
  const world = fleet(20)
  const [sleeper] = world.hosts.slice(7) as [Host]
  world.pause(sleeper, 4_000)
  world.run(4_000)
  agree(world)
  expect(world.hosts.map(host => world.view(sleeper, host)?.status)).toEqual(world.hosts.map(() => 'alive'))
  expect(world.violations).toEqual([])
})

test.runIf(SWEEP)(
  'a partition that has lasted for hours heals by itself',
  () => {
    const world = fleet(10)
    split(world)
    world.run(3 * 3_600_000)
    world.heal()
    agree(world)
    expect(world.violations).toEqual([])
  },
  60_000,
)

test('views converge after all nodes restart at once', () => {
  const world = fleet(20)
  for (const host of world.hosts) world.crash(host)
  world.run(5_000)
  for (const host of world.hosts) world.start(host)
  agree(world)
  expect(world.violations).toEqual([])
})

test('a node that restarts while all peers are down rejoins when they return', () => {
  const world = fleet(8)
  for (const host of world.hosts) world.crash(host)
  world.start(world.hosts[3]!)
  world.run(120_000)
  for (const host of world.hosts) if (host !== world.hosts[3]) world.start(host)
  agree(world)
  expect(world.violations).toEqual([])
})

test('all members learn the new address of a restarted host', () => {
  const world = fleet(12)
  const [mover] = world.hosts.slice(5) as [Host]
  world.crash(mover)
  world.until('failed', everywhere(world, mover, 'failed'), 60_000)
  world.move(mover)
  world.start(mover)
  agree(world)
  expect(world.running().map(host => world.view(host, mover)?.addresses)).toEqual(
    world.running().map(() => [mover.address]),
  )
  expect(world.violations).toEqual([])
})

test('a node that was down while another member left gracefully sees that member as left after restarting', () => {
  const world = fleet(10)
  const [leaver, absent] = world.hosts.slice(4) as [Host, Host]
  world.crash(absent)
  world.run(10_000)
  world.leave(leaver)
  world.until('left', everywhere(world, leaver, 'left'), 60_000)
  world.start(absent)
  agree(world)
  expect(world.view(absent, leaver)?.status).toBe('left')
  expect(world.violations).toEqual([])
})

test('a revoked member stays removed when a node that missed the revocation returns', () => {
  const world = fleet(10)
  const [outcast, absent] = world.hosts.slice(4) as [Host, Host]
  world.crash(absent)
  world.run(10_000)
  world.revoke(outcast)
  world.until(
    'unknown',
    () => world.running().every(host => host === outcast || world.view(host, outcast) === undefined),
    60_000,
  )
  world.start(absent)
  world.run(120_000)
  for (const host of world.running()) if (host !== outcast) expect(world.view(host, outcast)).toBeUndefined()
  expect(world.violations).toEqual([])
})

test.each([false, true])(
  'force-leave of a failed node reaches all members, and the node can rejoin (prune: %s)',
  prune => {
    const world = fleet(12)
    const [victim, absent] = world.hosts.slice(5) as [Host, Host]
    world.crash(victim)
    world.until('failed', everywhere(world, victim, 'failed'), 60_000)
    world.crash(absent)
    world.dismiss(world.hosts[2]!, victim, prune)
    world.until('dismissed', everywhere(world, victim, prune ? undefined : 'left'), 10_000)
    // A node that was down during the force-leave learns of it too.
    world.start(absent)
    agree(world)
    expect(statuses(world, victim)).toEqual(world.running().map(() => (prune ? undefined : 'left')))
    world.start(victim)
    agree(world)
    expect(world.view(absent, victim)?.status).toBe('alive')
    expect(world.violations).toEqual([])
  },
)

test('force-leave of a live member has no effect, even if that member fails later', () => {
  const world = fleet(10)
  const [liar, subject] = world.hosts.slice(4) as [Host, Host]
  for (let i = 0; i < 30; i++) {
    world.slander(liar, subject)
    world.run(100)
    expect(everywhere(world, subject, 'alive')()).toBe(true)
  }
  world.run(60_000)
  expect(everywhere(world, subject, 'alive')()).toBe(true)
  world.crash(subject)
  world.until('failed', everywhere(world, subject, 'failed'), 60_000)
  agree(world)
  expect(world.violations).toEqual([])
})

test.runIf(SWEEP)(
  "a partition heals even after each side has run force-leave on the other side's members",
  () => {
    const world = fleet(10)
    split(world)
    for (const [by, others] of [
      [world.hosts[0]!, world.hosts.slice(5)],
      [world.hosts[7]!, world.hosts.slice(0, 5)],
    ] as const)
      for (const other of others) world.dismiss(by, other, false)
    world.run(3_600_000)
    expect(world.view(world.hosts[1]!, world.hosts[6]!)?.status).toBe('left')
    world.heal()
    agree(world)
    expect(world.violations).toEqual([])
  },
  60_000,
)

test('an offline intermittent member is marked away, never failed, and alive on its return', () => {
  const world = fleet(10, { intermittent: 2 })
  const device = world.hosts.at(-1)!
  world.powerOff(device)
  for (let minutes = 0; minutes < 10; minutes++) {
    world.run(60_000)
    expect(statuses(world, device)).not.toContain('failed')
  }
  expect(everywhere(world, device, 'away')()).toBe(true)
  world.start(device)
  agree(world)
  expect(world.violations).toEqual([])
})

import { boot, kill } from './hosts.ts'
import type { World } from './types.ts'
import { pauseFor } from './world.ts'

const MAX_SKEW = 10_000

/**
 * Injects a random fault and schedules the next, until the fault period ends. Faults are rarer with churn or a
 * compromised member, so that rollouts still advance.
 */
export function fault(world: World): void {
  if (!world.faulty) return
  const { random, all, schedule, now, tally } = world
  const host = all[random.int(all.length)]!
  switch (random.int(8)) {
    case 0:
    case 1:
      if (host.alive) {
        tally.crash += 1
        kill(world, host)
      }
      break
    case 2:
      tally.partition += 1
      world.oneWay = undefined
      world.sides = new Map(all.map(other => [other.node, random.int(2)]))
      world.agenda.add(now + random.int(2_000), () => {
        world.sides = new Map()
      })
      break
    case 3:
      pauseFor(world, host, random.int(3_000), 'pause')
      break
    case 4:
      // Pause long enough that the host must confirm its permit again, and that an operator may write the host off.
      if (random.int(3) === 0) pauseFor(world, host, 6_000 + random.int(14_000), 'long-pause')
      break
    case 5:
      if (schedule.clocksJump) {
        tally['clock-set'] += 1
        host.skew = random.int(2 * MAX_SKEW) - MAX_SKEW
      }
      break
    case 6:
      if (schedule.losesOne && all.every(other => !other.gone)) {
        tally.lost += 1
        if (world.watch.newest().voters.includes(host.node)) tally['lost-voter'] += 1
        host.gone = true
        host.alive = false
        host.life += 1
        host.absentSince = now
      }
      break
    default: {
      // One host cannot receive, cannot send, or both.
      const cut = (['isolated', 'mute', 'deafened'] as const)[random.int(3)]!
      tally[cut] += 1
      world.sides = new Map(cut === 'isolated' ? [[host.node, 1]] : [])
      world.oneWay = cut === 'isolated' ? undefined : { node: host.node, is: cut }
      break
    }
  }
  const isBusy = schedule.churn !== undefined || schedule.rogue !== undefined
  world.agenda.add(now + 50 + random.int(isBusy ? 3_000 : 700), () => fault(world))
}

/** Stops the faults: heals the network, corrects the clocks and restarts the voters whose disks failed. */
export function clearUp(world: World): void {
  world.faulty = false
  world.sides = new Map()
  world.oneWay = undefined
  const paused = Math.max(...world.all.map(host => host.pausedUntil))
  world.calmSince = Math.max(world.calmSince, world.now, paused)
  for (const host of world.all) {
    host.skew = 0
    if (host.alive && host.silent) kill(world, host)
  }
}

export function bootAll(world: World): void {
  for (const host of world.all) boot(world, host)
}

import type { Host, World } from './types.ts'
import { isOffline } from './world.ts'

const CONTACT_CHECK_MS = 200

/**
 * Sometimes takes a host offline just after it switches slots, for up to three times the health deadline. Once a host
 * has had an outage, every later slot switch causes another.
 */
export function mayLoseNetwork(world: World, host: Host, deadlineMs: number, runChecks: () => void): void {
  const { schedule, random, agenda } = world
  if (schedule.outages === undefined || !world.faulty || isOffline(world, host)) return
  if (host.offlineUntil === 0 && random.int(3) > 0) return
  world.tally.outage += 1
  host.offlineUntil = world.now + 1 + random.int(3 * deadlineMs)
  world.calmSince = Math.max(world.calmSince, host.offlineUntil)
  const check = (): void => {
    if (isOffline(world, host)) agenda.add(world.now + CONTACT_CHECK_MS, check)
    world.at(host, 0, runChecks)
  }
  agenda.add(world.now + CONTACT_CHECK_MS, check)
}

/** Whether the host detects that it is offline. Stays true briefly after the outage, until its peers answer again. */
export const findsItselfCutOff = ({ broken, now }: World, { offlineUntil }: Host): boolean =>
  broken !== 'outage-unnoticed' && now <= offlineUntil + CONTACT_CHECK_MS

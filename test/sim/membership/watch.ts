import type { MemberEvent, Profile } from '../../../membership/index.ts'
import { HostSet } from './host-set.ts'
import type { Host, Process, WorldOptions } from './types.ts'
import type { Weather } from './weather.ts'

/** The number of state machines whose internal invariants each inspection checks. They are picked round-robin. */
const EXAMINED = 16
/** The inspection interval in milliseconds. */
const EVERY = 1_000

export interface WatchInit {
  readonly hosts: readonly Host[]
  readonly profile: Profile
  readonly weather: Weather
  readonly violations: string[]
  readonly start: number
  readonly now: () => number
  later(delay: number, run: () => void): void
  readonly onEvent: WorldOptions['onEvent']
}

/**
 * Checks once a second for live members that stay failed (M2), removed members that reappear (M3) and broken internal
 * invariants. Returns the listener for member events.
 */
export function watch(init: WatchInit): (process: Process, other: Host, event: MemberEvent) => void {
  const { hosts, profile, weather, violations, start, now, later, onEvent } = init
  const recoversIn = 20_000 + profile.redialLast
  let examined = 0
  /** Per host, the last time that it was down, disturbed or still recovering. */
  const disturbedUntil = new Float64Array(hosts.length)
  /** Hosts that some node may list as failed. */
  const accused = new HostSet(hosts.length)
  /**
   * Maps each responsive host to the nodes that wrongly list it as failed, each with the simulation time at which it
   * began to do so.
   */
  const wronged = new Map<Host, Map<Process, number>>()
  const told = (process: Process, other: Host, event: MemberEvent): void => {
    const { host, failed } = process
    failed.set(other, event === 'failed')
    if (event === 'failed') accused.set(other, true)
    else wronged.get(other)?.delete(process)
    onEvent?.(host, other, event)
  }
  const examine = (host: Host): void => {
    for (const broken of host.process?.machine.invariants() ?? [])
      violations.push(`at ${now() - start}: ${host.index}: ${broken}`)
  }
  /** Whether the host and its links have had time to recover from all faults. */
  const calm = (host: Host): boolean =>
    !weather.isSevered(host) &&
    !host.deaf &&
    host.loss.in + host.loss.out === 0 &&
    now() - host.disturbedAt > recoversIn
  /** Records a violation if any node has listed this responsive host as failed for too long (invariant M2). */
  const acquit = (other: Host): void => {
    const refutedIn = refutationTime(profile, weather.loss())
    const holders = hosts.filter(({ process }) => process?.failed.has(other))
    accused.set(other, holders.length > 0)
    const since = wronged.get(other) ?? new Map<Process, number>()
    wronged.set(other, since)
    for (const { index, process } of holders) {
      if (now() < process!.pausedUntil) continue
      const failedAt = since.get(process!) ?? now() - EVERY
      since.set(process!, failedAt)
      const lasted = now() - Math.max(failedAt, disturbedUntil[index]!, disturbedUntil[other.index]!)
      if (lasted > refutedIn)
        violations.push(`M2: ${other.index} answers and has been failed at ${index} for ${lasted} ms`)
    }
  }
  const inspect = (): void => {
    const revoked = hosts.filter(host => host.revoked)
    const pruned = hosts.filter(host => host.pruned)
    for (const host of hosts)
      if (!calm(host) || host.process === undefined || host.revoked) disturbedUntil[host.index] = now()
    for (const host of hosts) {
      const { process } = host
      if (process === undefined || now() < process.pausedUntil || host.revoked) continue
      for (const other of revoked) {
        const status = process.machine.status(other.id)
        if (status !== undefined)
          violations.push(`M3: ${host.index} has ${other.index} as ${status} though it was revoked`)
      }
      for (const other of process.dropped) if (!other.pruned) process.dropped.delete(other)
      for (const other of pruned) {
        const status = process.machine.status(other.id)
        // Count the member as dropped only if the process has the member's record. A restarted process may know only
        // the member's address, and can legitimately receive the record before it learns that the member was pruned.
        if (status === undefined) {
          if (process.machine.record(other.id) !== undefined) process.dropped.add(other)
        } else if (process.dropped.has(other))
          violations.push(`M3: ${host.index} has ${other.index} as ${status} again though it was pruned`)
      }
    }
    for (const other of hosts) if (accused.has(other) && disturbedUntil[other.index] !== now()) acquit(other)
    for (let count = 0; count < Math.min(EXAMINED, hosts.length); count++) examine(hosts[examined++ % hosts.length]!)
    later(EVERY, inspect)
  }
  later(EVERY, inspect)
  return told
}

/**
 * Under packet loss, a live member may be wrongly listed as failed. One in this many such mistakes may last longer than
 * `refutationTime` allows.
 */
const ONE_IN = 1_000_000
/**
 * Returns how long a responsive member may be listed as failed (invariant M2), in milliseconds. Without loss, gossip or
 * the first sync delivers the refutation. With loss, the bound relies on syncs alone. A node takes part in two syncs
 * per syncInterval. Each needs four frames (digest, keys, want, items), so it succeeds with probability (1 - loss)^4.
 * The bound allows enough syncs that the probability of all failing is at most 1 / ONE_IN:
 *
 *   10 s + ceil(ln(1 / ONE_IN) / ln(1 - (1 - loss)^4)) * syncInterval / 2
 *
 * With the local profile and 1, 5, 10 and 30% loss, that is 48, 78, 108 and 393 s. A typical refutation takes well
 * under a second, because gossip has redundant paths and each new suspicion triggers another refutation.
 */
export function refutationTime({ syncInterval }: Profile, loss: number): number {
  const through = (1 - loss) ** 4
  const syncs = loss === 0 ? 0 : Math.ceil(Math.log(1 / ONE_IN) / Math.log(1 - through))
  return 10_000 + (syncs * syncInterval) / 2
}

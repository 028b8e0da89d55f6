import type { MemberEvent, Profile } from '../../../membership/index.ts'
import { HostSet } from './host-set.ts'
import type { Host, Process, WorldOptions } from './types.ts'
import type { Weather } from './weather.ts'

/** Machines whose own invariants are looked at in one inspection; in turn. */
const EXAMINED = 16
/** From one inspection to the next. Milliseconds. */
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

/** What is watched all the time, once a second: M2, M3 and the machines' own invariants. Gives back what is to be told of a machine's events. */
export function watch(init: WatchInit): (process: Process, other: Host, event: MemberEvent) => void {
  const { hosts, profile, weather, violations, start, now, later, onEvent } = init
  const recoversIn = 20_000 + profile.redialLast
  let examined = 0
  /** By host: until when something was done to it that it may not have got over. */
  const disturbedUntil = new Float64Array(hosts.length)
  /** Those that somebody may hold for failed. */
  const accused = new HostSet(hosts.length)
  /** Of those among them that answer: who does, and since when at the earliest. By this clock, for a machine's own word of it may be wrong. */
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
  /** Nothing was done to it, or to its links, that it has not had the time to get over. */
  const calm = (host: Host): boolean =>
    !weather.isSevered(host) &&
    !host.deaf &&
    host.loss.in + host.loss.out === 0 &&
    now() - host.disturbedAt > recoversIn
  /** M2, for one that answers. */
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
        // Who never heard of it may yet: a process that has just started has its address at most, and does not know that it was pruned.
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

/** Of so many false failures one may last longer than M2 allows: what is bounded where frames are lost is a chance. */
const ONE_IN = 1_000_000
/**
 * How long a member that answers may be failed at somebody, milliseconds: M2's bound. Where nothing is lost, gossip brings the
 * refutation, or the first sync does. Where it may be lost, syncs are what is certain: a node takes part in two in each
 * syncInterval, one that it begins and one that another does, and one gets through when its four frames do (digest, keys,
 * want, items), with the chance (1 - loss)^4. So many of them that all fail once in ONE_IN:
 *
 *   10 s + ln(1 / ONE_IN) / ln(1 - (1 - loss)^4) * syncInterval / 2
 *
 * With profile local and a loss of 1, 5, 10 and 30 % that is 48, 78, 108 and 393 s. It is no measure of how long it takes, which is
 * most often well under a second: gossip comes by other ways too, and a new doubt brings a new refutation.
 */
export function refutationTime({ syncInterval }: Profile, loss: number): number {
  const through = (1 - loss) ** 4
  const syncs = loss === 0 ? 0 : Math.ceil(Math.log(1 / ONE_IN) / Math.log(1 - through))
  return 10_000 + (syncs * syncInterval) / 2
}

import type { MembershipEffect, MembershipInput } from '../../../membership/index.ts'
import type { Address, NodeId, Random } from '../../../protocol/index.ts'
import type { Fault, Host, Process, Way } from './types.ts'
import type { Weather } from './weather.ts'

const LATENCY = 1
const JITTER = 4
const DIAL_TIMEOUT = 5_000
/** A blocked connection breaks after this long (TCP's retransmission limit, shortened). */
const BREAKS_AFTER = 15_000

export interface LinksInit {
  readonly random: Random
  readonly weather: Weather
  readonly fault: Fault | undefined
  readonly byAddress: ReadonlyMap<Address, Host>
  readonly now: () => number
  later(delay: number, run: () => void): void
  tell(to: Process, input: MembershipInput): void
}

/** Simulated connections between processes. */
export interface Links {
  open(from: Process, to: Process): void
  dial(from: Process, effect: Extract<MembershipEffect, { type: 'connect' }>): void
  /**
   * Simulates a TCP probe, which the kernel answers even for a paused process. The probe succeeds if any of four
   * attempts completes a round trip.
   */
  tcpProbe(from: Process, effect: Extract<MembershipEffect, { type: 'tcpProbe' }>): void
  deliver(from: Process, to: NodeId, input: MembershipInput): void
  /** The network delay of a message sent now, in milliseconds. */
  delay(): number
  disconnect(from: Process, peer: NodeId): void
  /** Closes a dead process's connections: with a reset if the peer is reachable, and otherwise after a timeout. */
  abandon(process: Process): void
  /** Breaks the host's blocked connections after a timeout, unless they are unblocked by then. */
  strain(host: Host): void
}

export function createLinks({ random, weather, fault, byAddress, now, later, tell }: LinksInit): Links {
  const { isBlocked, lost } = weather
  const delay = (): number => LATENCY + random.int(JITTER)
  const isApart = (a: Host, b: Host): boolean => isBlocked(a, b) || isBlocked(b, a)
  const hostAt = (addresses: readonly Address[]): Host | undefined =>
    addresses.map(address => byAddress.get(address)).find(host => host !== undefined)

  const open = (from: Process, to: Process): void => {
    from.links.set(to.host.id, { from, to, isOpen: true, lastAt: now() })
    to.links.set(from.host.id, { from: to, to: from, isOpen: true, lastAt: now() })
    from.peers.push(to.host.index)
    to.peers.push(from.host.index)
    tell(to, { type: 'linkUp', peer: from.host.id })
    tell(from, { type: 'linkUp', peer: to.host.id })
  }
  /** Closes a link and notifies both ends, immediately or after a network delay. */
  const close = (way: Way | undefined, told: 'at once' | 'soon'): void => {
    if (way?.isOpen !== true) return
    const both = [way, way.to.links.get(way.from.host.id)!]
    for (const each of both) {
      each.isOpen = false
      each.from.links.delete(each.to.host.id)
      each.from.peers.splice(each.from.peers.indexOf(each.to.host.index), 1)
    }
    for (const { from, to } of both) {
      const down = (): void => tell(from, { type: 'linkDown', peer: to.host.id })
      if (told === 'at once') down()
      else later(delay(), down)
    }
  }
  /** The arrival time of a frame sent now. Frames stay in order. */
  const arrival = (way: Way): number => {
    way.lastAt = Math.max(now() + delay(), way.lastAt)
    return way.lastAt
  }

  return {
    open,
    delay,
    dial(from, { peer, addresses }) {
      const target = hostAt(addresses)
      const fail = (after: number, refused: boolean): void =>
        later(after, () => tell(from, { type: 'dialFailed', peer, addresses, refused }))
      if (fault === 'forgets-the-dead' && target !== undefined) {
        // Injected bug: never dial a failed member, even through the join address.
        const status = from.machine.status(target.id)
        if (status === 'failed' || (status === undefined && peer !== undefined)) return fail(1, false)
      }
      if (target === undefined || lost(from.host, target) || isBlocked(target, from.host))
        return fail(DIAL_TIMEOUT, false)
      later(2 * delay(), () => {
        if (from.host.process !== from) return
        const { process } = target
        if (process === undefined) return fail(0, true)
        if (isApart(from.host, target) || now() < process.pausedUntil) return fail(DIAL_TIMEOUT, false)
        if ((peer !== undefined && target.id !== peer) || target === from.host) return fail(0, false)
        if (fault !== 'ignores-revocations' && (target.revoked || from.host.revoked)) return fail(0, false)
        if (from.links.get(target.id)?.to === process) return tell(from, { type: 'linkUp', peer: target.id })
        // Report the stale connection as closed before opening its replacement.
        close(from.links.get(target.id), 'at once')
        close(process.links.get(from.host.id), 'at once')
        open(from, process)
      })
    },
    tcpProbe(from, { peer, addresses, timeout }) {
      const target = hostAt(addresses)
      const tries = [0, 1, 2, 3]
      const first = tries.find(() => target !== undefined && !lost(from.host, target) && !lost(target, from.host))
      later(first === undefined ? timeout : (first * timeout) / tries.length + 2 * delay(), () => {
        const answer = first === undefined ? 'none' : target!.process === undefined ? 'refused' : 'open'
        tell(from, { type: 'tcpProbed', peer, answer })
      })
    },
    deliver(from, to, input) {
      const way = from.links.get(to)
      if (way === undefined || lost(from.host, way.to.host)) return
      later(arrival(way) - now(), () => way.isOpen && tell(way.to, input))
    },
    disconnect: (from, peer) => close(from.links.get(peer), 'soon'),
    abandon({ host, links }) {
      for (const way of [...links.values()])
        if (isBlocked(host, way.to.host)) later(BREAKS_AFTER, () => close(way, 'soon'))
        else close(way, 'soon')
    },
    strain(host) {
      for (const way of host.process?.links.values() ?? [])
        if (isApart(host, way.to.host)) later(BREAKS_AFTER, () => isApart(host, way.to.host) && close(way, 'soon'))
    },
  }
}

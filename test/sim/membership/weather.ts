import type { Random } from '../../../protocol/index.ts'
import type { Host } from './types.ts'

/** Network faults: packet loss, one-way cuts and partitions. */
export interface Weather {
  /** The random loss rate of frames, gossip hops and dials. */
  loss(): number
  isBlocked(from: Host, to: Host): boolean
  /** Whether this direction has any random loss. */
  isLossy(from: Host, to: Host): boolean
  /** Decides at random whether a message is lost. Call once per message. */
  dropped(from: Host, to: Host): boolean
  /** Whether a message fails to arrive, because its path is blocked or it is randomly dropped. */
  lost(from: Host, to: Host): boolean
  /** Whether a cut or partition affects the host. */
  isSevered(host: Host): boolean
  cut(from: Host, to: Host): void
  part(sides: readonly (readonly Host[])[]): void
  /** Heals all cuts and partitions, and returns the affected hosts. */
  clear(): Host[]
  lose(share: number): void
}

export function createWeather(count: number, random: Random, share: number): Weather {
  let loss = share
  /** `blocked` holds the one-way cuts, keyed by their endpoints. `splits` holds each host's side of each partition. */
  const blocked = new Set<number>()
  const splits: Int32Array[] = []
  const severed = new Set<Host>()
  const wayKey = (from: Host, to: Host): number => from.index * count + to.index
  const isCut = (from: Host, to: Host): boolean =>
    (blocked.size > 0 && blocked.has(wayKey(from, to))) || splits.some(side => side[from.index] !== side[to.index])
  const isBlocked = (from: Host, to: Host): boolean => !from.powered || !to.powered || to.deaf || isCut(from, to)
  const happens = (share: number): boolean => share > 0 && random.float() < share
  const dropped = (from: Host, to: Host): boolean => happens(loss) || happens(from.loss.out) || happens(to.loss.in)
  return {
    dropped,
    isLossy: (from, to) => loss + from.loss.out + to.loss.in > 0,
    loss: () => loss,
    isBlocked,
    lost: (from, to) => isBlocked(from, to) || dropped(from, to),
    isSevered: host => severed.has(host),
    cut(from, to) {
      blocked.add(wayKey(from, to))
      for (const host of [from, to]) severed.add(host)
    },
    part(sides) {
      const sideOf = new Int32Array(count).fill(-1)
      for (const [index, side] of sides.entries()) for (const host of side) sideOf[host.index] = index
      splits.push(sideOf)
      for (const host of sides.flat()) severed.add(host)
    },
    clear() {
      const all = [...severed]
      severed.clear()
      blocked.clear()
      splits.length = 0
      return all
    },
    lose(share) {
      loss = share
    },
  }
}

import { type NodeId, sha256 } from '../../protocol/index.ts'
import type { Atlas, Seat } from '../state/node-index.ts'
import { sized } from '../state/slots.ts'

/** Rings of the overlay. Each gives a node one successor and one predecessor; five make a random 10-regular graph, an expander. */
export const RINGS = 5

/** Where a node stands on each ring. */
export interface Place {
  readonly node: NodeId
  readonly at: readonly number[]
}

/**
 * Where this node stands on each ring: 6 bytes a ring of one SHA-256 over its id, which is as good as a hash for each ring.
 * Part of what nodes must agree on: neighbours only find each other when they place alike.
 */
export function placeOf(node: NodeId): Place {
  const hash = sha256(Buffer.from(`fleetd ring ${node}`))
  return {
    node,
    at: Array.from({ length: RINGS }, (_, ring) => Number.parseInt(hash.slice(12 * ring, 12 * ring + 12), 16)),
  }
}

/** `lost`: it would be on the rings if it had not failed. */
export type Role = 'none' | 'live' | 'lost'
/** Along a ring: clockwise, or against it. */
export type Direction = 1 | -1

/**
 * Nodes on K hash rings: the atlas knows the order of all nodes, and this the role of each. Nearly all of them are live, so the
 * next one is found in a few steps.
 */
export interface Rings {
  roleOf(node: NodeId): Role
  put(node: NodeId, role: Role): void
  live(): IterableIterator<NodeId>
  /** The first live one from `place` on, never itself; undefined when there is no other. `passing` is told of the lost on the way. */
  nearest(place: Place, ring: number, direction: Direction, passing?: (lost: Seat) => void): Seat | undefined
  /** True when on some ring fewer than `limit` live ones are between two different places, clockwise. */
  isNear(from: Place, to: Place, limit: number): boolean
  /** The same roles, over the same shared atlas. */
  clone(): Rings
}

const ROLES: readonly Role[] = ['none', 'live', 'lost']
const LIVE = 1
const LOST = 2

/** `initial`: by slot, the index of its role. */
export function createRings(atlas: Atlas, initial = new Uint8Array(0)): Rings {
  let roles = initial
  const roleAt = ({ slot }: Seat): number => (slot < roles.length ? roles[slot]! : 0)
  /** How many seats are between two different places, clockwise, whatever their roles. */
  const seatsBetween = (from: Place, to: Place, ring: number): number => {
    const order = atlas.rings[ring]!
    const start = atlas.find(ring, from)
    const end = atlas.find(ring, to)
    const wraps = start === end ? !precedes(from, to, ring) : end < start
    return end - start + (wraps ? order.length : 0) - (order[start]?.node === from.node ? 1 : 0)
  }

  return {
    roleOf(node) {
      const seat = atlas.seatOf(node)
      return seat === undefined ? 'none' : ROLES[roleAt(seat)]!
    },
    put(node, role) {
      const seat = atlas.hold(node)
      // One hold stays for as long as it has a role.
      if (roleAt(seat) !== 0) atlas.release(seat)
      roles = sized(roles, seat.slot)
      roles[seat.slot] = ROLES.indexOf(role)
      if (role === 'none') atlas.release(seat)
    },
    *live() {
      for (const seat of atlas.seats) if (seat !== undefined && roleAt(seat) === LIVE) yield seat.node
    },
    nearest(place, ring, direction, passing) {
      const order = atlas.rings[ring]!
      const { length } = order
      const start = atlas.find(ring, place)
      const isSeated = order[start]?.node === place.node
      let index = direction === 1 && !isSeated ? start - 1 : start
      for (let left = isSeated ? length - 1 : length; left > 0; left--) {
        index += direction
        if (index === length) index = 0
        else if (index < 0) index = length - 1
        const seat = order[index]!
        const role = roleAt(seat)
        if (role === LIVE) return seat
        if (role === LOST) passing?.(seat)
      }
      return undefined
    },
    isNear(from, to, limit) {
      // The seats alone say it of nearly all, at a glance.
      for (let ring = 0; ring < RINGS; ring++) if (seatsBetween(from, to, ring) < limit) return true
      return atlas.rings.some((order, ring) => {
        const end = atlas.find(ring, to)
        const count = seatsBetween(from, to, ring)
        let passed = 0
        for (let back = 1; back <= count && passed < limit; back++)
          if (roleAt(order.at(end - back)!) === LIVE) passed += 1
        return passed < limit
      })
    },
    clone: () => createRings(atlas, roles.slice(0, atlas.seats.length)),
  }
}

const precedes = (a: Place, b: Place, ring: number): boolean =>
  a.at[ring]! < b.at[ring]! || (a.at[ring]! === b.at[ring]! && a.node < b.node)

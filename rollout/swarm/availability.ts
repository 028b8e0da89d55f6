/** The chunks of an image that one peer is known to have. */
export interface Bitfield {
  /** Whether the peer is in this node's zone. */
  readonly near: boolean
  /** One bit per chunk, least significant bit first. */
  readonly has: Uint8Array
  /** The number of bits set. */
  count: number
}

/** Chunk availability: how many connected peers have each chunk. */
export interface Availability {
  /** For each chunk, the number of peers that have it. */
  readonly all: Uint16Array
  /** For each chunk, the number of still-downloading peers that have it. */
  readonly among: Uint16Array
  /** For each chunk, the number of peers in this node's zone that have it. */
  readonly near: Uint16Array
  holds(peer: Bitfield, index: number): boolean
  complete(peer: Bitfield): boolean
  /** Adds a peer with this bitfield. Bits beyond the last chunk are ignored. */
  join(bits: Uint8Array, near: boolean): Bitfield
  leave(peer: Bitfield): void
  gained(peer: Bitfield, index: number): void
  lost(peer: Bitfield, index: number): void
}

export function createAvailability(chunks: number): Availability {
  const all = new Uint16Array(chunks)
  const among = new Uint16Array(chunks)
  const near = new Uint16Array(chunks)

  const holds = (peer: Bitfield, index: number): boolean => ((peer.has[index >> 3] ?? 0) & (1 << (index & 7))) !== 0
  const complete = (peer: Bitfield): boolean => peer.count === chunks
  const each = (peer: Bitfield, then: (index: number) => void): void => {
    for (let index = 0; index < chunks; index++) if (holds(peer, index)) then(index)
  }
  const add = (counts: Uint16Array, index: number, by: 1 | -1): void => {
    counts[index] = counts[index]! + by
  }
  const count = (peer: Bitfield, index: number, by: 1 | -1): void => {
    add(all, index, by)
    if (peer.near) add(near, index, by)
  }
  /** For every chunk that the peer has, adds `by` to the number of still-downloading peers that have that chunk. */
  const countAmong = (peer: Bitfield, by: 1 | -1): void => each(peer, index => add(among, index, by))

  return {
    all,
    among,
    near,
    holds,
    complete,
    join(bits, isNear) {
      const has = new Uint8Array(Math.ceil(chunks / 8))
      has.set(bits.subarray(0, has.byteLength))
      const peer: Bitfield = { near: isNear, has, count: 0 }
      each(peer, index => {
        peer.count += 1
        count(peer, index, 1)
      })
      if (!complete(peer)) countAmong(peer, 1)
      return peer
    },
    leave(peer) {
      if (!complete(peer)) countAmong(peer, -1)
      each(peer, index => count(peer, index, -1))
    },
    gained(peer, index) {
      if (index < 0 || index >= chunks || holds(peer, index)) return
      peer.has[index >> 3] = peer.has[index >> 3]! | (1 << (index & 7))
      peer.count += 1
      count(peer, index, 1)
      add(among, index, 1)
      if (complete(peer)) countAmong(peer, -1)
    },
    lost(peer, index) {
      if (index < 0 || index >= chunks || !holds(peer, index)) return
      if (complete(peer)) countAmong(peer, 1)
      add(among, index, -1)
      count(peer, index, -1)
      peer.has[index >> 3] = peer.has[index >> 3]! & ~(1 << (index & 7))
      peer.count -= 1
    },
  }
}

import { type NodeId, sha256 } from '../../../protocol/index.ts'

/** A candidate node and its zone. */
export interface ZonedNode {
  readonly id: NodeId
  readonly zone: string
}

const weights = new Map<string, number>()
/** A cached 32-bit hash of a string. */
function weightOf(text: string): number {
  const known = weights.get(text)
  if (known !== undefined) return known
  if (weights.size > 20_000) weights.clear()
  const weight = Number.parseInt(sha256(Buffer.from(text)).slice(0, 8), 16)
  weights.set(text, weight)
  return weight
}

/**
 * The last mixing steps of MurmurHash3 (Appleby, public domain): every bit of the input reaches every bit of the
 * result.
 */
function mix(value: number): number {
  let bits = value
  bits = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b)
  bits = Math.imul(bits ^ (bits >>> 13), 0xc2b2ae35)
  return (bits ^ (bits >>> 16)) >>> 0
}

/**
 * Picks the `count` replica holders for an image name by rendezvous hashing (Thaler and Ravishankar, 1998), so that
 * adding or removing a node moves at most one replica. Every zone gets one replica before any zone gets a second.
 */
export function pickReplicaHolders(name: string, nodes: readonly ZonedNode[], count: number): NodeId[] {
  const key = weightOf(name)
  const byWeight = nodes
    .map(({ id, zone }) => ({ id, zone, weight: mix(key ^ weightOf(id)) }))
    .sort((a, b) => b.weight - a.weight || (a.id < b.id ? -1 : 1))
  const seen = new Map<string, number>()
  const rounds: NodeId[][] = []
  for (const { id, zone } of byWeight) {
    const round = seen.get(zone) ?? 0
    seen.set(zone, round + 1)
    rounds[round] ??= []
    rounds[round].push(id)
  }
  return rounds.flat().slice(0, count)
}

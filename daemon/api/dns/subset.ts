import type { MemberSnapshot } from '../../../membership/index.ts'
import type { ServiceInstance } from '../../../protocol/index.ts'
import { instancesOfService } from '../../host/services/index.ts'

/**
 * Ranks a service's instances by rendezvous hashing. If an answer cannot hold all instances, it gets the top-ranked
 * ones. The ranking is stable on each host, so a load balancer keeps the same backends. It differs between hosts, so
 * every instance gets traffic.
 */
export function rankedInstances(
  members: readonly MemberSnapshot[],
  service: string,
  self: string,
): readonly ServiceInstance[] {
  const known = rankings.get(members) ?? new Map<string, readonly ServiceInstance[]>()
  rankings.set(members, known)
  const key = `${self} ${service}`
  const instances = instancesOfService(members, service)
  // Do not cache unknown services, or any client could use up memory by querying made-up names.
  if (instances.length === 0) return instances
  const ranked = known.get(key) ?? rank(instances, hash(key, FNV_OFFSET))
  known.set(key, ranked)
  return ranked
}
const rankings = new WeakMap<readonly MemberSnapshot[], Map<string, readonly ServiceInstance[]>>()

/**
 * An upper bound on the number of instances. It is small enough that a sort key (32-bit hash * POSITIONS + index) is
 * exact as a double.
 */
const POSITIONS = 2 ** 20
/** How many trailing characters of a node id are hashed. Ids are random, so a suffix is enough. */
const ID_CHARACTERS = 8

/**
 * Sorts instances by the hash of their node id. Sorting a typed array of numeric keys is several times faster than
 * sorting with a comparator.
 */
function rank(instances: readonly ServiceInstance[], seed: number): ServiceInstance[] {
  const keys = new Float64Array(
    instances.map(({ node }, at) => hash(node, seed, ID_CHARACTERS) * POSITIONS + at),
  ).sort()
  return instances.map((_, at) => instances[keys[at]! & (POSITIONS - 1)]!)
}

const FNV_OFFSET = 0x811c9dc5
const FNV_PRIME = 0x01000193

/**
 * Hashes with FNV-1a, plus a final mix so that the last characters affect all bits. SHA-256 is too slow for thousands
 * of instances.
 */
function hash(text: string, seed: number, lastCharacters = text.length): number {
  let state = seed
  for (let at = Math.max(0, text.length - lastCharacters); at < text.length; at++)
    state = Math.imul(state ^ text.charCodeAt(at), FNV_PRIME)
  return Math.imul(state ^ (state >>> 16), 0x85ebca6b) >>> 0
}

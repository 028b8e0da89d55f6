import type { MemberSnapshot } from '../../../membership/index.ts'
import type { ServiceInstance } from '../../../protocol/index.ts'
import { instancesOfService } from '../../host/services/index.ts'

/**
 * A service's instances in the order in which they get a place in an answer (rendezvous hashing). One host always
 * gives the same subset, so a load balancer keeps its servers. Hosts give different ones, so every instance is used.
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
  // Any client can ask for services that do not exist, which must cost no memory.
  if (instances.length === 0) return instances
  const ranked = known.get(key) ?? rank(instances, hash(key, FNV_OFFSET))
  known.set(key, ranked)
  return ranked
}
const rankings = new WeakMap<readonly MemberSnapshot[], Map<string, readonly ServiceInstance[]>>()

/** More than there can be instances. With a 32-bit score in front, a position still fits a double. */
const POSITIONS = 2 ** 20
/** The end of a node id is as random as all of it. */
const ID_CHARACTERS = 8

/** Sorts plain numbers, which is several times faster than calling a comparator. */
function rank(instances: readonly ServiceInstance[], seed: number): ServiceInstance[] {
  const keys = new Float64Array(
    instances.map(({ node }, at) => hash(node, seed, ID_CHARACTERS) * POSITIONS + at),
  ).sort()
  return instances.map((_, at) => instances[keys[at]! & (POSITIONS - 1)]!)
}

const FNV_OFFSET = 0x811c9dc5
const FNV_PRIME = 0x01000193

/** FNV-1a, mixed once more so that the last characters count too. SHA-256 is too slow for thousands of instances. */
function hash(text: string, seed: number, lastCharacters = text.length): number {
  let state = seed
  for (let at = Math.max(0, text.length - lastCharacters); at < text.length; at++)
    state = Math.imul(state ^ text.charCodeAt(at), FNV_PRIME)
  return Math.imul(state ^ (state >>> 16), 0x85ebca6b) >>> 0
}

import type { MemberSnapshot } from '../../../membership/index.ts'
import type { ServiceInstance } from '../../../protocol/index.ts'
import { instancesOf } from '../../host/services/index.ts'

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
  const ranked = known.get(key) ?? rank(instancesOf(members), service, hash(key, FNV_OFFSET))
  // Any client can ask for services that do not exist.
  if (ranked.length > 0) known.set(key, ranked)
  return ranked
}
const rankings = new WeakMap<readonly MemberSnapshot[], Map<string, readonly ServiceInstance[]>>()

const rank = (instances: readonly ServiceInstance[], service: string, seed: number): ServiceInstance[] =>
  instances
    .filter(instance => instance.service === service)
    .map(instance => ({ instance, score: hash(instance.node, seed) }))
    .sort((a, b) => a.score - b.score)
    .map(({ instance }) => instance)

const FNV_OFFSET = 0x811c9dc5
const FNV_PRIME = 0x01000193

/** FNV-1a, mixed once more so that the last characters count too. SHA-256 is too slow for thousands of instances. */
function hash(text: string, seed: number): number {
  let state = seed
  for (let at = 0; at < text.length; at++) state = Math.imul(state ^ text.charCodeAt(at), FNV_PRIME)
  return Math.imul(state ^ (state >>> 16), 0x85ebca6b) >>> 0
}

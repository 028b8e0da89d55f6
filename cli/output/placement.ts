import type { Placement } from '../../protocol/index.ts'
import { plural, span } from './text.ts'

/** Formats a placement, such as `2 replicas with disk=ssd, failover after 1m`. */
export function describePlacement(placement: Placement | null): string {
  if (placement === null) return 'every host of the group'
  const { replicas, tags, hosts, failover } = placement
  const among = hosts.length === 0 ? '' : ` among ${hosts.join(', ')}`
  const tagged = tags.length === 0 ? '' : ` with ${tags.map(pair => pair.join('=')).join(' ')}`
  if (replicas === null) return `${hosts.length === 0 ? 'every host' : `pinned to ${hosts.join(', ')}`}${tagged}`
  return `${plural(replicas, placement.exclusive ? 'exclusive replica' : 'replica')}${among}${tagged}, failover ${failover === null ? 'never' : `after ${span(failover)}`}`
}

/** The zone of a host that has no zone configured. */
const DEFAULT_ZONE = 'default'

export interface Place {
  readonly zone: string
  readonly isBehindNat: boolean
}

/**
 * `near`: the same site. `far`: another site. `remote`: another site, with both ends behind NAT, so that the traffic
 * crosses two uplinks.
 */
export type Distance = 'near' | 'far' | 'remote'

/**
 * Classifies the distance to a peer by zone or, for hosts without a zone, by NAT. Two hosts behind NAT count as one
 * site unless their connection needs a relay. Comparing their private addresses would not work, since most routers use
 * the same ranges.
 */
export function distanceBetween(self: Place, peer: Place, isRelayed: boolean): Distance {
  const bothBehindNat = self.isBehindNat && peer.isBehindNat
  const crossesNat = bothBehindNat ? isRelayed : self.isBehindNat !== peer.isBehindNat
  if (self.zone === peer.zone && !(self.zone === DEFAULT_ZONE && crossesNat)) return 'near'
  return bothBehindNat && isRelayed ? 'remote' : 'far'
}

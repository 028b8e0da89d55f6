/** The zone in the record of a host that was given none. */
const DEFAULT_ZONE = 'default'

export interface Place {
  readonly zone: string
  readonly isBehindNat: boolean
}

/** `near`: at the same site. `remote`: elsewhere, and both ends are behind NAT, so two uplinks carry the traffic. */
export type Distance = 'near' | 'far' | 'remote'

/**
 * Zones say where sites end. Among hosts without one, NAT does. Addresses cannot, since most routers give out the same
 * ones, but two hosts behind NAT need a relay exactly if they are at different sites.
 */
export function distanceBetween(self: Place, peer: Place, isRelayed: boolean): Distance {
  const bothBehindNat = self.isBehindNat && peer.isBehindNat
  const crossesNat = bothBehindNat ? isRelayed : self.isBehindNat !== peer.isBehindNat
  if (self.zone === peer.zone && !(self.zone === DEFAULT_ZONE && crossesNat)) return 'near'
  return bothBehindNat && isRelayed ? 'remote' : 'far'
}

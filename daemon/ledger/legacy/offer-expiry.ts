import type { Millis } from '../../../protocol/index.ts'
import type { AcceptedOffer } from '../reconfiguration/accepted-offers.ts'

/**
 * The longest that fleetd 0.2 takes to ask members to become voters and then propose the new voter set, unless its
 * process is paused.
 */
const CHANGE_MS = 7_000

/**
 * Whether an offer to become a voter is too old to take effect. An offer is normally cancelled by asking a voter to end
 * the ledger's epoch. fleetd 0.1 and 0.2 cannot do that, so if all voters are that old, the only option is to wait.
 */
export const hasOfferExpired = (offer: AcceptedOffer | undefined, now: Millis): boolean =>
  offer?.at === undefined || now - offer.at >= CHANGE_MS

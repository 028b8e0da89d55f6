import type { Millis } from '../../../protocol/index.ts'
import type { AcceptedOffer } from '../accepted-offers.ts'

/** The longest that fleetd 0.2 takes to invite new voters and propose the change, unless its process is paused. */
const CHANGE_MS = 7_000

/**
 * Whether an offer to become a voter has timed out. Voters on fleetd 0.1 and 0.2 cannot be asked to end an epoch, so if
 * all voters are that old, waiting is the only way to settle an offer.
 */
export const hasOfferExpired = (offer: AcceptedOffer | undefined, now: Millis): boolean =>
  offer?.at === undefined || now - offer.at >= CHANGE_MS

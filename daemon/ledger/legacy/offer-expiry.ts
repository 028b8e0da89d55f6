import type { Millis } from '../../../protocol/index.ts'
import type { AcceptedOffer } from '../accepted-offers.ts'

/** How long fleetd 0.2 takes at most for its offers and its proposal, unless it is paused. */
const CHANGE_MS = 7_000

/** Voters of fleetd 0.1 and 0.2 close no epoch on request. Where there are no others, a member can only wait. */
export const hasOfferExpired = (offer: AcceptedOffer | undefined, now: Millis): boolean =>
  offer?.at === undefined || now - offer.at >= CHANGE_MS

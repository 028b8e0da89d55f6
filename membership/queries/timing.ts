import type { Random } from '../../protocol/index.ts'

/** Added to the default timeout for each factor of ten in fleet size. */
const PER_DECADE_MS = 3_000
/**
 * The period over which answers are spread grows by this much for each fleet member. They are spread because the asker
 * needs a handshake with each member that it is not connected to.
 */
const PER_MEMBER_MS = 2

/**
 * The default query timeout: `3 s * ceil(log10(N + 1)) + 2 ms * N`. The first term is modelled on Serf's, and allows
 * for O(log N) gossip hops and the handler's run time. The second allows for the random delay before members answer.
 */
export const defaultTimeout = (members: number): number =>
  PER_DECADE_MS * Math.max(1, Math.ceil(Math.log10(members + 1))) + PER_MEMBER_MS * members

/**
 * Returns the milliseconds to wait before answering a query. The delay is 0 if this node is already linked to the
 * asker. Otherwise it is random and grows with the fleet size, up to a quarter of the query's timeout.
 */
export const answerDelay = (random: Random, members: number, linked: boolean, timeoutMs: number): number =>
  linked ? 0 : random.int(1 + Math.floor(Math.min(PER_MEMBER_MS * members, timeoutMs / 4)))

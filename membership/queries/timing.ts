import type { Random } from '../../protocol/index.ts'

/** Added to the default timeout for each factor of ten in fleet size. */
const PER_DECADE_MS = 3_000
/** Answers from unconnected members are spread over this much per member, as each costs the asker a handshake. */
const PER_MEMBER_MS = 2

/**
 * The default query timeout: `3 s * ceil(log10(N + 1)) + 2 ms * N`. The first term has Serf's form and covers O(log N)
 * gossip hops and the handler. The second covers the spreading of answers.
 */
export const defaultTimeout = (members: number): number =>
  PER_DECADE_MS * Math.max(1, Math.ceil(Math.log10(members + 1))) + PER_MEMBER_MS * members

/**
 * Milliseconds to wait before answering: none over an existing link, else a random share of the spread, at most a
 * quarter of the timeout.
 */
export const answerDelay = (random: Random, members: number, linked: boolean, timeoutMs: number): number =>
  linked ? 0 : random.int(1 + Math.floor(Math.min(PER_MEMBER_MS * members, timeoutMs / 4)))

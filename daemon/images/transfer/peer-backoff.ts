import { type Millis, millis, type NodeId } from '../../../protocol/index.ts'

/** How long a peer may take to be reached; twice as long after each time that it was too short, for a slow link takes longer. Milliseconds. */
const CONNECT_TIMEOUT = 5_000
const LONGEST_CONNECT = 40_000
/** How long one is left alone that made way for others. Milliseconds. */
const MADE_WAY = 60_000
/** How long one that was given up, the first time; twice as long with each further one. Milliseconds. */
const GIVEN_UP = 1_000
const LONGEST_GIVEN_UP = 600_000
/** How long one that has nothing of the image, or that refuses to be called. Milliseconds. */
const OF_NO_USE = 2_000

/** Providers of one image that are not to be called for a while, and how long each may take to be reached. */
export interface LeftAlone {
  isLeft(peer: NodeId, now: Millis): boolean
  /** It could not be reached in time the last time, or has made way. */
  wasLate(peer: NodeId): boolean
  /** Milliseconds. */
  patienceWith(peer: NodeId): number
  reached(peer: NodeId): void
  late(peer: NodeId, now: Millis): void
  madeWay(peer: NodeId, now: Millis): void
  /** It sent nothing, or broke off what it owed. Its budget may be used up: a handshake and a bitmap every few seconds would go over the very link that it saves. */
  gaveUp(peer: NodeId, now: Millis): void
  /** It has nothing, or does not answer: that may change at any moment. */
  wasOfNoUse(peer: NodeId, now: Millis): void
  /** Something good came of it. */
  delivered(peer: NodeId): void
}

export function createLeftAlone(): LeftAlone {
  const late = new Map<NodeId, { readonly patience: number; readonly until: Millis }>()
  const givenUp = new Map<NodeId, { readonly wait: number; readonly until: Millis }>()
  const patienceWith = (peer: NodeId): number => late.get(peer)?.patience ?? CONNECT_TIMEOUT
  return {
    isLeft: (peer, now) => Math.max(late.get(peer)?.until ?? 0, givenUp.get(peer)?.until ?? 0) > now,
    wasLate: peer => late.has(peer),
    patienceWith,
    reached: peer => void late.delete(peer),
    late(peer, now) {
      const patience = patienceWith(peer)
      late.set(peer, { patience: Math.min(LONGEST_CONNECT, 2 * patience), until: millis(now + patience) })
    },
    madeWay: (peer, now) => void late.set(peer, { patience: CONNECT_TIMEOUT, until: millis(now + MADE_WAY) }),
    gaveUp(peer, now) {
      const wait = Math.min(LONGEST_GIVEN_UP, 2 * (givenUp.get(peer)?.wait ?? GIVEN_UP / 2))
      givenUp.set(peer, { wait, until: millis(now + wait) })
    },
    wasOfNoUse(peer, now) {
      const { wait, until } = givenUp.get(peer) ?? { wait: GIVEN_UP / 2, until: now }
      givenUp.set(peer, { wait, until: millis(Math.max(until, now + OF_NO_USE)) })
    },
    delivered: peer => void givenUp.delete(peer),
  }
}

import type { Health } from '../../../protocol/index.ts'
import { APP } from './in-place.ts'
import type { ReplacementStrategy } from './strategy.ts'

/**
 * Starts an app's new instance beside the old one. The flip starts it, and the commit promotes it and stops the old
 * one. Until then, going back only takes stopping the new one (invariant N2).
 */
export const START_FIRST: ReplacementStrategy = {
  ...APP,
  firstStage: 'rereading',
  finalStages: ['draining-old', 'committing'],
  wording: {
    ...APP.wording,
    // One of the instances always serves, so the layer must not count as down.
    states: { draining: 'verifying', starting: 'verifying', reverting: 'verifying' },
    subject: 'instance',
    awaitingQuorum: {
      state: 'verifying',
      reason: 'no ledger quorum; waiting to confirm the permit before starting the new instance',
    },
    flipping: 'starting the new instance beside the old one',
    commitFailed: 'cannot stop the old instance yet',
    cancelling: { state: 'verifying', reason: 'keeping the old instance' },
    undrainFailed: 'cannot stop the new instance yet',
    rolledBack: 'stopped the new instance and kept the old one',
    stillUnhealthy: '; the old instance is not healthy either',
  },
  // An instance that is not promoted yet is verified again, since starting it twice has no effect.
  progress({ promotedUnder }, { token, failure }) {
    if (failure !== null) return { type: 'failed', reason: failure }
    return promotedUnder === token ? { type: 'committing' } : undefined
  },
  outlivesPermit: ({ promotedUnder }, { token }) => promotedUnder === token,
  wayBack: () => 'discard',
}

/** `trial`: both instances are kept running. `promoted`: the old one is being stopped. `discarded`: the new one is. */
export type OverlapPhase = 'trial' | 'promoted' | 'discarded'

/**
 * Which instance gets the app's traffic while there are two. It follows the new one's checks at once, so going back
 * needs no quorum and no write to the disk.
 */
export const servingInstance = (phase: OverlapPhase, healthOfNew: Health): 'old' | 'new' =>
  phase === 'promoted' || (phase === 'trial' && healthOfNew === 'passing') ? 'new' : 'old'

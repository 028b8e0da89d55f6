import { isWrittenOff } from '../../ledger/index.ts'
import { IN_PLACE } from './in-place.ts'
import type { ReplacementStrategy } from './strategy.ts'

/**
 * Replaces the host itself. The flip launches a new host, and this one serves until peers have confirmed that the new
 * one is healthy. It then drains and terminates. If that never happens, the new host is terminated instead.
 */
export const SURGE: ReplacementStrategy = {
  ...IN_PLACE,
  firstStage: 'rereading',
  finalStages: ['handing-over'],
  afterSuccess: 'retiring',
  withoutImage: 'something-else',
  // The new host may already be starting.
  isInterruptible: false,
  wording: {
    ...IN_PLACE.wording,
    // This host still serves, and must not count as down.
    states: { starting: 'verifying', reverting: 'verifying' },
    subject: 'host',
    awaitingQuorum: {
      state: 'verifying',
      reason: 'no ledger quorum; waiting to confirm the permit before launching the new host',
    },
    flipping: 'launching a replacement host with the new image',
    cancelling: { state: 'verifying', reason: 'staying in service' },
    undrainFailed: 'cannot terminate the new host yet',
    rolledBack: 'terminated the new host and kept this one',
    stillUnhealthy: '',
  },
  refuse: (_, move) =>
    move.type === 'install'
      ? { state: 'empty', reason: 'cannot tell which image this host runs; the next rollout will replace the host' }
      : undefined,
  // This host's own image never changes.
  observe() {},
  // Launching and terminating a host are both idempotent, so either can be repeated.
  progress: () => undefined,
  // A host that was written off cannot stay in the group, so it lets the new host take over if that is healthy in time.
  outlivesPermit: ({ node }, { failure }, read) => failure === null && isWrittenOff(read, node),
  whenOverdue: ({ ledger, node }) => (ledger.app !== null && isWrittenOff(ledger.app, node) ? 'go-back' : 'wait'),
  wayBack: () => 'discard',
}

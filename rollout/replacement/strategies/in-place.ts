import type { ReplaceIntent } from '../types.ts'
import type { LayerFacts, ReplacementStrategy } from './strategy.ts'

export const isIrreversible = ({ current }: LayerFacts, { oneWay, to }: ReplaceIntent): boolean =>
  oneWay === true && current === to

/** Stops the old image and starts the new one in its place. This is for a layer in the host's configuration. */
export const IN_PLACE: ReplacementStrategy = {
  firstStage: 'draining',
  finalStages: [],
  afterSuccess: 'idle',
  withoutImage: 'nothing',
  isRemovable: false,
  isInterruptible: true,
  reboots: false,
  failedFlip: { symptom: 'flip-failed', rereads: true },
  wording: {
    states: {},
    subject: 'image',
    awaitingQuorum: {
      state: 'draining',
      reason: 'drained, but no ledger quorum; waiting to confirm the permit before switching images',
    },
    flipping: 'starting the new image',
    commitFailed: 'cannot make the new image permanent',
    cancelling: { state: 'draining', reason: 'returning to service' },
    undrainFailed: 'cannot return to service',
    rolledBack: 'rolled back to the previous image',
    stillUnhealthy: '; the previous image is not healthy either',
  },
  refuse(_, move) {
    if (move.type !== 'replace' || !move.wanted.surge || move.wanted.kind === 'renew') return undefined
    const reason = `the plan for ${move.wanted.version} uses the surge strategy, which this layer's driver does not support`
    return { state: 'running', reason }
  },
  observe(layer, input) {
    if (input.type === 'flipped') layer.current = input.image
  },
  progress({ current, reinstall }, { from, to, failure }) {
    // The revert is repeated even if the previous image is current again, since the layer may still be out of service.
    if (failure !== null) return { type: 'failed', reason: failure }
    // A reinstall does not change the digest, so it has happened only once the slot is no longer tainted.
    return current === to && (from !== to || reinstall === null) ? { type: 'switched' } : undefined
  },
  outlivesPermit: () => false,
  // There is nothing to go back to. Outside a rollout, a failing host counts against the budget even without a permit.
  whenOverdue: ({ health }, { converges }) => (converges === true && health.state === 'failing' ? 'give-up' : 'wait'),
  wayBack(layer, intent) {
    const { from, to, reconfigures } = intent
    if (isIrreversible(layer, intent) || from === null) return 'none'
    if (from === to && reconfigures !== true) return 'none'
    return layer.current === from ? 'undrain' : 'flip'
  },
  strikes: ({ strikes }, { plan }) => (strikes?.plan === plan ? strikes.count : undefined),
}

/** A layer that runs an app's releases, and exists only while the app is wanted on this host. */
export const APP: ReplacementStrategy = {
  ...IN_PLACE,
  isRemovable: true,
  // This also covers an update that starts first, whose answers can arrive after its permit is released.
  observe(layer, input) {
    if (input.type === 'flipped' && input.isBeside !== true) layer.current = input.image
    if (input.type === 'committed') layer.current = input.image ?? layer.current
  },
}

/**
 * fleetd itself. A first upgrade that cannot be verified goes back to the packaged fleetd. Waiting for the network would
 * outlast the launcher's timeout, and a rollback by the launcher counts as a failure.
 */
export const AGENT: ReplacementStrategy = {
  ...IN_PLACE,
  withoutImage: 'something-else',
  wayBack: (layer, intent) => (intent.from === null ? 'empty' : IN_PLACE.wayBack(layer, intent)),
  endAttempt: ({ from, inconclusiveAt }, outcome) =>
    from === null && outcome === 'rolledback' && inconclusiveAt !== undefined ? { fallsBack: true } : {},
}

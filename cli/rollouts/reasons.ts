// Explains why a rollout is in its current phase, and which commands can move it forward.
import type { Remedy, RolloutStatusView } from '../../protocol/api/index.ts'
import { describeMissing, obstaclesOf, orderRemedy } from '../../protocol/rollouts/diagnosis.ts'
import { remedyText } from '../../protocol/rollouts/host-causes.ts'
import { flagsFor, hasEnded } from './find.ts'

type Orders = Pick<RolloutStatusView, 'group' | 'app' | 'alternatives'>

/** Formats the reason for a rollout's phase, the hosts that block it, and the command that would unblock it. */
export const reasonsOf = (status: Pick<RolloutStatusView, 'reason' | 'blocked' | 'remedy'>): string =>
  [status.reason, obstaclesOf(status)].filter(Boolean).join('; ')

/** Describes what is delaying a rollout. Omits what the user already knows: the operator's note and host failures. */
export function delayOf(status: RolloutStatusView): string {
  const { phase, cause, missingImage } = status
  if (hasEnded(status) || phase === 'paused') return ''
  const isKnown = cause === undefined ? phase === 'reversing' : cause.detail !== ''
  return reasonsOf(isKnown ? { ...status, reason: missingImage ? describeMissing(missingImage).text : '' } : status)
}

/**
 * Lists the commands that a paused rollout accepts, except the one that `reasonsOf` already suggests. fleetd 0.1 and
 * 0.2 do not report this list, so it defaults to resume, undo and abort.
 */
export const alternativesOf = (status: Orders): readonly Remedy[] =>
  status.alternatives ?? (['resume', 'undo', 'abort'] as const).map(verb => orderRemedy(verb, status))

export const sentenceOf = (remedy: Remedy): string => remedyText(remedy).replace(/^./, first => first.toUpperCase())

export const pausedHint = (status: Orders): string =>
  [
    ...alternativesOf(status).map(sentenceOf),
    `Follow it with: fleetctl rollout status ${flagsFor(status)} --watch`,
  ].join('\n')

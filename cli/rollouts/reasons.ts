// Why a rollout is where it is, and what to do about it.
import type { Remedy, RolloutStatusView } from '../../protocol/api/index.ts'
import { describeMissing, obstaclesOf, orderRemedy, remedyText } from '../../protocol/diagnosis.ts'
import { flagsFor, hasEnded } from './find.ts'

type Orders = Pick<RolloutStatusView, 'group' | 'app' | 'alternatives'>

/** The reason for a rollout's phase, the hosts that hold it up, and the command that it waits for. */
export const reasonsOf = (status: Pick<RolloutStatusView, 'reason' | 'blocked' | 'remedy'>): string =>
  [status.reason, obstaclesOf(status)].filter(Boolean).join('; ')

/** What the rollout waits for. The operator's own note and a host's failure are not repeated. */
export function delayOf(status: RolloutStatusView): string {
  const { phase, cause, missingImage } = status
  if (hasEnded(status) || phase === 'paused') return ''
  const isKnown = cause === undefined ? phase === 'reversing' : cause.detail !== ''
  return reasonsOf(isKnown ? { ...status, reason: missingImage ? describeMissing(missingImage).text : '' } : status)
}

/** The orders for a paused rollout that `reasonsOf` leaves out. A daemon of 0.1 or 0.2 does not say which apply. */
export const alternativesOf = (status: Orders): readonly Remedy[] =>
  status.alternatives ?? (['resume', 'undo', 'abort'] as const).map(verb => orderRemedy(verb, status))

export const sentenceOf = (remedy: Remedy): string => remedyText(remedy).replace(/^./, first => first.toUpperCase())

export const pausedHint = (status: Orders): string =>
  [
    ...alternativesOf(status).map(sentenceOf),
    `Follow it with: fleetctl rollout status ${flagsFor(status)} --watch`,
  ].join('\n')

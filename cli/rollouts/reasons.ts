// Why a rollout is where it is, and what to do about it.
import type { RolloutStatusView } from '../../protocol/api/index.ts'
import { flagsFor, hasEnded, type RolloutRef } from './find.ts'

/** The reason for a rollout's phase, and the hosts that hold it up. A stall's reason already names them. */
export function reasonsOf({ reason, blocked }: Pick<RolloutStatusView, 'reason' | 'blocked'>): string {
  if (blocked === undefined || reason.includes(blocked.message)) return reason
  return reason === '' ? blocked.message : `${reason}; ${blocked.message}`
}

/** What the rollout waits for. The operator's own note and a host's failure are not repeated. */
export function delayOf(status: RolloutStatusView): string {
  const { phase, cause, reason } = status
  if (hasEnded(status) || phase === 'paused') return ''
  const isKnown = cause === undefined ? phase === 'reversing' : cause.detail !== '' && reason.endsWith(cause.detail)
  return reasonsOf(isKnown ? { ...status, reason: '' } : status)
}

export const pausedHint = (ref: RolloutRef): string =>
  [
    `Resume it with: fleetctl rollout resume ${flagsFor(ref)}`,
    `Roll it back with: fleetctl rollout undo ${flagsFor(ref)}`,
    `If neither is allowed, abort it with: fleetctl rollout abort ${flagsFor(ref)}`,
  ].join('\n')

import { appsOf } from '../ledger/state/read.ts'
import type { Duty, Finding } from './duty.ts'
import { hasLiveMajority, isVoter } from './voters.ts'

const INTERVAL_MS = 500

/**
 * Ends the leases that were not renewed. A voter first sees a renewal after its host has asked for it, so the voter's
 * time runs out later than the host's.
 */
export const leases: Duty = {
  name: 'leases',
  pacing: { everyMs: INTERVAL_MS, takesTurns: true, timeoutMs: 5_000, retryMs: INTERVAL_MS },
  applies: view => isVoter(view) && appsOf(view.value).some(({ lease }) => lease?.holder != null),
  start() {
    let seenAt = new Map<string, number>()
    return {
      look(view) {
        const { monotonic } = view.now
        // Without a quorum, no host could renew. Each then gets the whole time again.
        const held = (hasLiveMajority(view) ? appsOf(view.value) : []).flatMap(({ layer: app, lease }) =>
          lease?.holder == null ? [] : { ...lease, app, node: lease.holder, key: `${app} ${lease.count}` },
        )
        seenAt = new Map(held.map(({ key }) => [key, seenAt.get(key) ?? monotonic]))
        return held
          .filter(({ key, ms }) => monotonic - seenAt.get(key)! >= ms)
          .map(
            ({ key, app, node, count, ms }): Finding => ({
              type: 'due',
              key,
              action: { type: 'lease', step: 'expire', app, node, count, ms },
            }),
          )
      },
    }
  },
}

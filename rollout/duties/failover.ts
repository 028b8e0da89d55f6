import type { Millis } from '../../protocol/index.ts'
import { appsOf } from '../ledger/state/read.ts'
import { reassignment } from '../placement/hosts.ts'
import type { Duty, DutyView, Finding } from './duty.ts'
import { hasLiveMajority, isVoter } from './voters.ts'

const INTERVAL_MS = 500
/** After a longer gap between two looks, this voter was suspended or blocked, or its clock has jumped. */
const MAX_GAP_MS = 10_000

/** Moves replicas off hosts that are lost, drained, short of memory or a port, or outside the placement. */
export const failover: Duty = {
  name: 'failover',
  pacing: { everyMs: INTERVAL_MS, takesTurns: true, timeoutMs: 5_000, retryMs: INTERVAL_MS },
  applies: view => isVoter(view) && appsOf(view.value).some(({ assignment }) => assignment !== null),
  needs: ({ value }) => ({
    selectors: appsOf(value).map(({ placement }) => placement?.tags ?? []),
    requirements: true,
  }),
  start({ now }) {
    let watchingSince = now.steady
    let lookedAt = now.steady
    return {
      look(view) {
        const { steady } = view.now
        const isReliable = hasLiveMajority(view) && steady - lookedAt <= MAX_GAP_MS
        lookedAt = steady
        if (isReliable) return moves(view, watchingSince)
        // The member list may be outdated, so every failover time starts again.
        watchingSince = steady
        return []
      },
    }
  },
}

function moves(view: DutyView, watchingSince: Millis): Finding[] {
  const { value, labelsOf, requirements } = view
  const group = { value, members: view.members.all(), labelsOf, requirements, now: view.now.steady, watchingSince }
  return appsOf(value).flatMap((app): Finding[] => {
    const { layer, placement, assignment: from } = app
    const to = view.isCompiled(placement?.tags ?? []) ? reassignment(group, app) : undefined
    if (to === undefined || from === null) return []
    return [{ type: 'due', key: layer, action: { type: 'assign', app: layer, placement, from, to } }]
  })
}

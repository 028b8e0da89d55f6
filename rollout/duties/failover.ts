import { capabilitiesOfVoters, type Millis, type NodeId } from '../../protocol/index.ts'
import { appsOf } from '../ledger/state/read.ts'
import type { App } from '../ledger/state/value.ts'
import { healing, type ReplicaRecords, unprovenIn, watched } from '../placement/failing.ts'
import { reassignment } from '../placement/hosts.ts'
import { mayBeRebooting } from '../placement/reboots.ts'
import type { Duty, DutyView, Finding } from './duty.ts'
import { hasLiveMajority, isVoter } from './voters.ts'

const INTERVAL_MS = 500
/** After a longer gap between two looks, this voter was suspended or blocked, or its clock has jumped. */
const MAX_GAP_MS = 10_000

/**
 * Moves replicas off hosts that are lost, drained, short of memory or a port, or outside the placement, and off those
 * on which they keep failing.
 */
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
    let records = new Map<string, ReplicaRecords>()
    return {
      look(view) {
        const { steady } = view.now
        const isReliable = hasLiveMajority(view) && steady - lookedAt <= MAX_GAP_MS
        lookedAt = steady
        const apps = isReliable ? appsOf(view.value).filter(({ assignment }) => assignment !== null) : []
        const isRebooting = (node: NodeId): boolean => mayBeRebooting(view.value, node, view.now.wall)
        records = new Map(
          apps.map(app => [app.layer, watched(records.get(app.layer), app, view.members, steady, isRebooting)]),
        )
        if (isReliable) return moves(view, apps, watchingSince, records)
        // The member list may be outdated, so every failover time starts again.
        watchingSince = steady
        return []
      },
    }
  },
}

function moves(
  view: DutyView,
  apps: readonly App[],
  watchingSince: Millis,
  records: ReadonlyMap<string, ReplicaRecords>,
): Finding[] {
  const { value, labelsOf, requirements, plans } = view
  const members = view.members.all()
  const group = { value, members, labelsOf, requirements, now: view.now.steady, watchingSince }
  // An older voter would take a replacement away again, before it serves.
  const mayHeal = capabilitiesOfVoters(value.voters, view.members).allHave('healsApps')
  return apps.flatMap((app): Finding[] => {
    const { layer, placement, assignment } = app
    if (!view.isCompiled(placement?.tags ?? [])) return []
    const replicas = records.get(layer)!
    const to = reassignment(group, app, unprovenIn(app, replicas))
    const change = to ? { to } : mayHeal && healing({ ...group, plans }, app, replicas)
    if (!change) return []
    return [
      { type: 'due', key: layer, action: { type: 'assign', app: layer, placement, from: assignment!, ...change } },
    ]
  })
}

import { appState, appsOf } from '../../ledger/state/read.ts'
import { appTroubles } from './apps.ts'
import type { FailoverLog } from './failovers.ts'
import { hostTroubles, quorumTroubles } from './hosts.ts'
import { jobTroubles } from './jobs.ts'
import { rolloutTroubles } from './rollouts.ts'
import type { GroupFacts, Trouble } from './trouble.ts'

/** Lists what is wrong in a group. */
export function troublesIn(facts: GroupFacts, failovers: FailoverLog): Trouble[] {
  const { ledger, plans } = facts
  const apps = typeof ledger === 'object' ? appsOf(ledger, plans).map(each => appState(ledger, each.layer, plans)) : []
  return [
    ...quorumTroubles(facts),
    ...hostTroubles(facts),
    ...appTroubles(facts, apps),
    ...failovers.troubles(facts, apps),
    ...apps.flatMap(app => [...rolloutTroubles(facts, app), ...jobTroubles(facts, app)]),
  ]
}

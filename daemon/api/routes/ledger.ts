import { FleetError, NO_NODE, type NodeId, openRecovery, toDocument } from '../../../protocol/index.ts'
import { capabilitiesOfLedger, countOverflow, targetsOf } from '../../../rollout/index.ts'
import { permitView } from '../../rollout/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { memberFinder } from './member-finder.ts'
import { auditRefusal } from './refusals.ts'

/** Routes that read a group's ledger and recover it after it has lost its quorum. */
export function ledgerHandlers({ cluster, rollouts }: ServerDeps) {
  const { trust, audit } = cluster
  const { nameOf } = memberFinder(cluster)
  return {
    async 'GET /v1/ledger/:group'({ params: { group } }, signal) {
      trust.demand()
      const value = await rollouts.groups.read(group, signal)
      if (value === null)
        throw new FleetError('no-quorum', `cannot read the ledger of group ${group}: too few voters answered`)
      const named = (node: NodeId) => ({ node, name: nameOf(node) })
      const { phase, reason } = rollouts.rollouts.statusIn(value)
      return {
        group,
        perApp: capabilitiesOfLedger(value).perAppRollouts,
        version: value.version,
        epoch: value.epoch,
        voters: value.voters.map(named),
        generation: value.generation,
        plan: value.plan,
        phase,
        reason,
        nextToken: value.nextToken,
        permits: value.permits.map(permit => permitView(permit, nameOf)),
        targets: targetsOf(value),
        denied: value.denied,
        fenced: value.fenced.filter(node => node !== NO_NODE),
        ...(value.overflow === undefined ? {} : { unlisted: countOverflow(value) }),
        progressAt: value.progressAt,
      }
    },
    'GET /v1/voters': async ({ query: { group, lost } }, signal) => ({
      groups: await rollouts.reportVoters({ group, onlyLost: lost === 'true' }, signal),
    }),
    async 'GET /v1/ledger/:group/recovery'({ params }, signal) {
      trust.demand()
      return rollouts.recoveries.draft(params.group, signal)
    },
    'GET /v1/recoveries/orphaned': () => ({
      statements: rollouts.recoveries.orphaned().map(({ bytes }) => toDocument(bytes)),
    }),
    async 'POST /v1/recoveries'({ body: { statement } }, signal) {
      await auditRefusal(audit, 'recovery-refused', 'a recovery', async () => {
        const recovery = openRecovery(trust.demand(), statement)
        await rollouts.recoveries.assertNeeded(recovery.body, signal)
        // Store and gossip the recovery before acting on it.
        await cluster.spread('recovery', statement)
        rollouts.recoveries.accept(recovery)
      })
      return {}
    },
  } satisfies Partial<ApiHandlers>
}

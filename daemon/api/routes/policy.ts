import {
  assertNotFromTheFuture,
  type NamedApp,
  open,
  POLICY,
  type PolicyView,
  REVOCATION,
  toDocument,
} from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { assertRoomForPolicy, assertRoomForRevocation } from '../../cluster/trust/index.ts'
import { appsNamedAfter } from '../../rollout/apps/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { assertGrantsClaimOnlyTheirs, assertMembersSupportPolicy } from './deployer-checks.ts'
import { memberFinder } from './member-finder.ts'
import { auditRefusal } from './refusals.ts'

const LEDGER_TIMEOUT_MS = 3_000

/** Routes for the fleet's policy and its revoked nodes. */
export function policyHandlers({ node, cluster, rollouts: { groups, appPeers } }: ServerDeps) {
  const { trust, audit } = cluster
  const policyView = (): PolicyView => {
    const { fleet, chain, policy } = trust.demand()
    return { fleet, chain: chain.map(({ bytes }) => toDocument(bytes)), policy }
  }
  const { list } = memberFinder(cluster)
  const namedAfter = async (stack: string, signal: AbortSignal): Promise<NamedApp[]> => {
    // A ledger without a quorum cannot change, so what this daemon last heard of it will do.
    const read = (group: string) => groups.read(group, timeLimit(LEDGER_TIMEOUT_MS, signal)).catch(() => null)
    await Promise.all([...new Set(list().map(({ group }) => group))].map(read))
    return appsNamedAfter(stack, { members: list, ledger: groups.known, manifest: appPeers.manifest }, signal)
  }
  const revoke = async (statement: Uint8Array): Promise<void> => {
    await auditRefusal(audit, 'revocation-refused', 'a revocation', () => {
      assertRoomForRevocation(trust.demand(), open(REVOCATION, trust.demand().fleet, statement).body.node)
      return cluster.acceptRevocation(statement)
    })
    await cluster.spread('revocation', statement)
  }
  return {
    'GET /v1/policy': policyView,
    'GET /v1/policy/stacks/:stack': async ({ params }, signal) => ({ apps: await namedAfter(params.stack, signal) }),
    async 'POST /v1/policy'({ body: { statement, revocations = [] } }, signal) {
      assertMembersSupportPolicy(cluster, statement)
      await auditRefusal(audit, 'policy-refused', 'a policy', async () => {
        const policy = open(POLICY, trust.demand().fleet, statement)
        assertNotFromTheFuture(policy, node.now())
        await assertRoomForPolicy(trust.demand(), policy)
        await assertGrantsClaimOnlyTheirs(trust.demand().policy, policy.body, stack => namedAfter(stack, signal))
        return cluster.acceptPolicy(statement)
      })
      await cluster.spread('policy', statement)
      for (const revocation of revocations) await revoke(revocation)
      return policyView()
    },
    'GET /v1/revocations': () => ({
      revocations: [...trust.demand().revoked.values()].map(({ body, signers }) => ({ ...body, by: signers })),
    }),
    async 'POST /v1/revocations'({ body: { statement } }) {
      await revoke(statement)
      return {}
    },
  } satisfies Partial<ApiHandlers>
}

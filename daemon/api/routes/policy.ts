import {
  assertNotFromTheFuture,
  open,
  POLICY,
  type PolicyView,
  REVOCATION,
  toDocument,
} from '../../../protocol/index.ts'
import { assertRoomForPolicy, assertRoomForRevocation } from '../../cluster/trust/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { assertMembersSupportPolicy } from './deployer-checks.ts'
import { auditRefusal } from './refusals.ts'

/** Routes for the fleet's policy and its revoked nodes. */
export function policyHandlers({ node, cluster }: ServerDeps) {
  const { trust, audit } = cluster
  const policyView = (): PolicyView => {
    const { fleet, chain, policy } = trust.demand()
    return { fleet, chain: chain.map(({ bytes }) => toDocument(bytes)), policy }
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
    async 'POST /v1/policy'({ body: { statement, revocations = [] } }) {
      assertMembersSupportPolicy(cluster, statement)
      await auditRefusal(audit, 'policy-refused', 'a policy', async () => {
        const policy = open(POLICY, trust.demand().fleet, statement)
        assertNotFromTheFuture(policy, node.now())
        await assertRoomForPolicy(trust.demand(), policy)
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

import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { auditRefusal } from './refusals.ts'

/** Routes that list, record and revoke invites. */
export function inviteHandlers({ cluster }: ServerDeps) {
  return {
    'GET /v1/invites': async () => ({ invites: await cluster.invites.list() }),
    async 'POST /v1/invites'({ body: { statement } }) {
      await cluster.invites.submit('invite', statement)
      return {}
    },
    async 'POST /v1/invites/revocations'({ body: { statement } }) {
      await auditRefusal(cluster.audit, 'revocation-refused', 'the revocation of an invite', () =>
        cluster.invites.submit('revocation', statement),
      )
      return {}
    },
  } satisfies Partial<ApiHandlers>
}

import type { ApiHandlers } from '../../../../../daemon/api/http/index.ts'
import {
  type Authority,
  authorityFrom,
  FleetError,
  type Millis,
  parseToken,
  toDocument,
  withPolicy,
  withRevocation,
} from '../../../../../protocol/index.ts'
import type { Ground } from './fake.ts'

const policyView = ({ fleet, chain, policy }: Authority) => ({
  fleet,
  policy,
  chain: chain.map(link => toDocument(link.bytes)),
})

/** Fake routes for the daemon's own status and its fleet membership. */
export const nodeCalls = ({ fake, trip, demand, info, tags }: Ground) =>
  ({
    'GET /v1/info': () => {
      trip()
      return info()
    },
    'GET /v1/version': () => ({ version: '0.1.0', api: 1, node: process.version }),
    async 'GET /v1/checkup'() {
      trip()
      return fake.checkup
    },
    'GET /readyz': () => ({
      ready: fake.authority !== undefined,
      reason: fake.authority === undefined ? 'unclaimed' : '',
    }),
    async 'POST /v1/claim'({ body: { chain, token } }) {
      if (fake.authority !== undefined) throw new FleetError('refused', 'this daemon belongs to a fleet already')
      fake.token = parseToken(token, Date.now() as Millis)
      fake.authority = authorityFrom(chain)
      return info()
    },
    async 'POST /v1/join'({ body: join }) {
      trip()
      if ('token' in join) {
        const token = parseToken(join.token, Date.now() as Millis)
        fake.authority = authorityFrom(token.chain)
        return { fleet: token.fleet, reached: [...token.bootstrap], failed: [] }
      }
      const { fleet } = demand()
      const reached = join.addresses.filter(address => !address.startsWith('bad'))
      const failed = join.addresses
        .filter(address => address.startsWith('bad'))
        .map(address => ({ address, reason: 'refused' }))
      return { fleet, reached, failed }
    },
    async 'POST /v1/leave'() {
      trip()
      fake.left = true
      return {}
    },
    async 'POST /v1/shutdown'(_request, update) {
      trip()
      void update({ step: 'stopping programs' })
      return { problems: [] }
    },
    async 'POST /v1/force-leave'({ body: { node, prune } }) {
      trip()
      fake.dismissed.push(prune ? `${node} pruned` : node)
      return {}
    },
    async 'POST /v1/tags'({ body: change }) {
      Object.assign(tags, change.set)
      for (const key of change.delete) delete tags[key]
      return { tags }
    },
    'GET /v1/policy': () => policyView(demand()),
    'GET /v1/policy/stacks/:stack': () => demand() && { apps: [] },
    async 'POST /v1/policy'({ body: { statement } }) {
      fake.authority = withPolicy(demand(), statement)
      return policyView(fake.authority)
    },
    'GET /v1/revocations': () => ({
      revocations: [...demand().revoked.values()].map(({ body, signers }) => ({ ...body, by: signers })),
    }),
    async 'POST /v1/revocations'({ body: { statement } }) {
      fake.authority = withRevocation(demand(), statement)
      fake.revoked = [...fake.authority.revoked.keys()]
      return {}
    },
  }) satisfies Partial<ApiHandlers>

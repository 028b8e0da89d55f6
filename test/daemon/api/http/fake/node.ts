import {
  authorityFrom,
  FleetError,
  type Millis,
  parseToken,
  withPolicy,
  withRevocation,
} from '../../../../../protocol/index.ts'
import type { Ground } from './fake.ts'
import type { FleetService } from './service.ts'

/** What a daemon says of itself, and what makes it part of a fleet. */
export const nodeCalls = ({ fake, trip, demand, info, tags }: Ground) =>
  ({
    info: () => {
      trip()
      return info()
    },
    version: () => ({ version: '0.1.0', api: 1, node: process.version }),
    async checkup() {
      trip()
      return fake.checkup
    },
    readiness: () => ({ ready: fake.authority !== undefined, reason: fake.authority === undefined ? 'unclaimed' : '' }),
    async claim({ chain, token }) {
      if (fake.authority !== undefined) throw new FleetError('refused', 'this daemon belongs to a fleet already')
      fake.token = parseToken(token, Date.now() as Millis)
      fake.authority = authorityFrom(chain)
      return info()
    },
    async join(join) {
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
    async leave() {
      trip()
      fake.left = true
    },
    async forceLeave(node, prune) {
      trip()
      fake.dismissed.push(prune ? `${node} pruned` : node)
    },
    async changeTags(change) {
      Object.assign(tags, change.set)
      for (const key of change.delete) delete tags[key]
      return { tags }
    },
    policy() {
      const { fleet, chain, policy } = demand()
      return { fleet, policy, chain: chain.map(link => link.bytes) }
    },
    async acceptPolicy(statement) {
      fake.authority = withPolicy(demand(), statement)
    },
    revocations: () => ({
      revocations: [...demand().revoked.values()].map(({ body, signers }) => ({ ...body, by: signers })),
    }),
    async revoke(statement) {
      fake.authority = withRevocation(demand(), statement)
      fake.revoked = [...fake.authority.revoked.keys()]
    },
  }) satisfies Partial<FleetService>

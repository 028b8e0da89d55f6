import { setTimeout as sleep } from 'node:timers/promises'
import { FleetError, type Info, parseToken } from '../../../protocol/index.ts'
import { wallClock } from '../../base/clock.ts'
import { checkNames } from '../../host/resolver/index.ts'
import { hostsOf } from '../../host/services/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'

/** How long a leave request waits for voter roles to be transferred. Must be below fleetctl's request timeout. */
const HAND_OFF_WAIT_MS = 8_000
/** How long a leave request waits for data to move before it says how far that is. */
const PROGRESS_MS = 1_000

/** Routes about this daemon itself. */
export function nodeHandlers({ node, cluster, host }: ServerDeps) {
  const { trust, network } = cluster
  const info = (): Info => {
    const labels = node.labels()
    return {
      id: network.self,
      name: node.config.name,
      version: node.version,
      fleet: trust.authority()?.fleet ?? null,
      class: labels.class,
      zone: labels.zone,
      group: labels.group,
      tags: cluster.members()?.record().tags ?? labels.tags,
      epoch: node.dataDir.epoch,
      services: cluster.members()?.find(network.self)?.services ?? [],
      addresses: network.addresses(),
      api: node.api(),
      apiFingerprint: node.apiFingerprint(),
      dataDir: node.dataDir.path,
      upgradedFrom: node.dataDir.acceptsReleases ? undefined : '0.1',
      taint: host.drift.taints(),
      pid: process.pid,
      startedAt: node.startedAt,
    }
  }

  return {
    'GET /v1/info': info,
    'GET /v1/version': () => ({ version: node.version, api: 1, node: process.version }),
    'GET /readyz': () => ({
      ready: true,
      reason: trust.authority() === undefined ? 'this daemon has not joined a fleet yet' : '',
    }),
    async 'GET /v1/checkup'(_, signal) {
      // Test DNS by resolving this node's own name, which exists only once the node is a member with an IP address.
      const { v4, v6 } = hostsOf(cluster.members()?.find(network.self)?.addresses ?? [])
      const names = (v4 ?? v6) === undefined ? undefined : checkNames(`${network.self}.node.fleet`)
      return { ...(await cluster.checkup.run(signal)), names: names && { ...(await names), dns: node.config.dns } }
    },
    async 'POST /v1/claim'({ body: { chain, token } }) {
      if (trust.authority() !== undefined)
        throw new FleetError('refused', `this daemon is already a member of fleet ${trust.demand().fleet.slice(0, 12)}`)
      const parsed = parseToken(token, wallClock())
      if (Buffer.compare(chain[0]!, parsed.chain[0]!) !== 0)
        throw new FleetError(
          'bad-input',
          'cannot create the fleet: the invite token and the policy in the request belong to different fleets',
        )
      await cluster.enter(parsed)
      return info()
    },
    async 'POST /v1/leave'({ query }) {
      const isLast = cluster
        .members()
        ?.members()
        .every(({ id, status }) => id === network.self || status === 'left')
      // The leave goes on if its caller goes away.
      const moved = node.moveData(query.keepData !== undefined).then(apps => {
        node.requestStop({ leave: true })
        return apps
      })
      const keptData = await Promise.race([moved, sleep(PROGRESS_MS, undefined, { ref: false })])
      if (keptData === undefined) return { moving: node.dataProgress().apps, progress: node.dataProgress().text }
      const data = keptData.length === 0 ? {} : { keptData }
      const kept = await Promise.race([node.prepareToLeave(), sleep(HAND_OFF_WAIT_MS, undefined, { ref: false })])
      if (kept !== undefined)
        return kept.length === 0 ? data : { ...data, keptVotes: kept, ...(isLast && { lastMember: true }) }
      const moving = node.movingApps()
      return moving.length === 0 ? { ...data, handingOff: true } : { ...data, moving }
    },
    // A shutdown is not cancelled when its caller goes away.
    'POST /v1/shutdown': async (_request, update) => ({ problems: await node.shutDown(step => void update({ step })) }),
  } satisfies Partial<ApiHandlers>
}

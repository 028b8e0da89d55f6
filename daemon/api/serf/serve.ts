import { isIPv6 } from 'node:net'
import { arch, availableParallelism, platform } from 'node:os'
import type { Logger } from 'pino'
import { isToken, tokenIn } from '../../../protocol/index.ts'
import { readTokenFile } from '../../base/token-file.ts'
import type { Events } from '../../cluster/events/index.ts'
import type { Members } from '../../cluster/members/index.ts'
import { endpointOf, parseAddress } from '../../network/index.ts'
import type { ClusterDeps, NodeDeps } from '../deps.ts'
import { changeTags, forceLeave, joinFleet, type MemberActionDeps } from '../routes/member-actions.ts'
import { memberFinder } from '../routes/member-finder.ts'
import type { SerfBackend } from './backend.ts'
import type { SerfRpc } from './server.ts'

const SERF = 'Serf clients'

/** Serf's default port, used when a join address has none. */
const DEFAULT_PORT = 7946

export interface SerfBackendInit {
  readonly node: Pick<NodeDeps, 'config' | 'dataDir' | 'logTap' | 'labels' | 'now' | 'requestStop' | 'prepareToLeave'>
  readonly cluster: MemberActionDeps['cluster'] & Pick<ClusterDeps, 'events' | 'queries' | 'happenings'>
  /** The current event handlers, each as `[type[,type][:name]=]script`. */
  eventHandlers(): readonly string[]
}

/** Loads and starts the Serf RPC server if `--serf-rpc` is set. Throws `unavailable`, or the token file's error. */
export async function serveSerf(init: SerfBackendInit, log: Logger): Promise<SerfRpc | undefined> {
  const { serfRpc, serfRpcAuthFile } = init.node.config
  if (serfRpc === undefined) return undefined
  const { createSerfRpc } = await import('./index.ts')
  const token = serfRpcAuthFile === undefined ? undefined : tokenIn(await readTokenFile(serfRpcAuthFile, SERF), SERF)
  const rpc = await createSerfRpc({
    ...endpointOf(parseAddress(serfRpc)),
    token,
    backend: createSerfBackend(init),
    log,
  })
  log.info({ address: rpc.address, token: token !== undefined }, `Serf clients are served at ${rpc.address}`)
  return rpc
}

/** Implements Serf's commands on the daemon. Those that need a fleet throw `unclaimed` until it has joined one. */
function createSerfBackend(init: SerfBackendInit): SerfBackend {
  const { node: self, cluster, eventHandlers } = init
  const { queries, happenings } = cluster
  const { members } = memberFinder(cluster)
  const events = (): Events => {
    cluster.trust.demand()
    return cluster.events()!
  }
  return {
    now: self.now,
    members: () => members().members(),
    async join(targets, signal) {
      let reached = 0
      for (const token of targets.filter(isToken)) reached += (await joinFleet(init, { token }, signal)).reached.length
      const addresses = targets.filter(target => !isToken(target)).map(withPort)
      if (addresses.length > 0) reached += (await joinFleet(init, { addresses }, signal)).reached.length
      return reached
    },
    async leave() {
      const joined = members()
      await self.prepareToLeave()
      await joined.leave()
    },
    stop: () => self.requestStop({ leave: true }),
    forceLeave: async (node, prune) => forceLeave(init, node, prune),
    async changeTags(set, remove) {
      await changeTags(init, { set, delete: remove.filter(key => !Object.hasOwn(set, key)) })
    },
    async fire(event) {
      await events().fire(event)
    },
    async query(query, on, signal) {
      members()
      await queries.ask({ ...query, groups: [], zones: [] }, on, signal)
    },
    coordinate(node) {
      const all = members().members()
      const named = all.filter(({ name }) => name === node)
      const found = named.find(({ status }) => status === 'alive') ?? named[0] ?? all.find(({ id }) => id === node)
      return found?.coordinate ?? undefined
    },
    listen: listener => happenings.subscribe(listener),
    logs: (level, listener) => self.logTap.listen(level, listener),
    stats: () => ({
      agent: { name: self.config.name },
      runtime: {
        os: platform(),
        arch: arch(),
        version: `node ${process.version}`,
        cpu_count: String(availableParallelism()),
      },
      serf: {
        ...counts(cluster.members()),
        member_time: String(self.dataDir.epoch),
        event_time: String(cluster.events()?.ltime() ?? 0),
        query_time: String(queries.ltime()),
        // fleetd has no broadcast queues: messages go straight to the connections.
        ...{ intent_queue: '0', event_queue: '0', query_queue: '0' },
        encrypted: 'true',
      },
      tags: { ...(cluster.members()?.record().tags ?? self.labels().tags) },
      event_handlers: Object.fromEntries(eventHandlers().flatMap(handlerEntries)),
    }),
  }
}

function counts(members: Members | undefined): Record<string, string> {
  const { failed, left, healthScore, coordinateResets } = members?.stats() ?? EMPTY_STATS
  return {
    members: String(members?.members().length ?? 0),
    failed: String(failed),
    left: String(left),
    health_score: String(healthScore),
    coordinate_resets: String(coordinateResets),
  }
}
const EMPTY_STATS = { failed: 0, left: 0, healthScore: 0, coordinateResets: 0 }

/** Splits a handler into one entry per filter, as Serf's agent lists them: `user:deploy = ./deploy.sh`. */
function handlerEntries(spec: string): [filter: string, script: string][] {
  const equals = spec.indexOf('=')
  const filters = equals < 0 ? ['*'] : spec.slice(0, equals).split(',')
  return filters.map(filter => [filter.includes(':') ? filter : `${filter}:`, spec.slice(equals + 1)])
}

/** Adds the default port to a bare host. */
const withPort = (address: string): string =>
  isIPv6(address)
    ? `[${address}]:${DEFAULT_PORT}`
    : address.startsWith('/') || /(^[^:]*|\]):\d+$/.test(address)
      ? address
      : `${address}:${DEFAULT_PORT}`

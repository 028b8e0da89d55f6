import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import { defaultTimeout } from '../../../membership/index.ts'
import {
  assertNotReserved,
  completeAddress,
  FleetError,
  isToken,
  LIMITS,
  PEER_PORT,
  tokenIn,
  withoutSuperseded,
} from '../../../protocol/index.ts'
import { readTokenFile } from '../../base/token-file.ts'
import { createEventBus } from '../../cluster/event-bus.ts'
import type { Events } from '../../cluster/events/index.ts'
import { endpointOf, parseAddress } from '../../network/index.ts'
import type { ServerDeps } from '../deps.ts'
import { changeTags, forceLeave, joinFleet } from '../routes/member-actions.ts'
import { memberFinder } from '../routes/member-finder.ts'
import type { SerfBackend } from './backend.ts'
import type { SerfRpc } from './server.ts'
import { statsOf } from './stats.ts'

const SERF = 'Serf clients'

export interface SerfBackendInit extends ServerDeps {
  /** The current event handlers, each as `[type[,type][:name]=]script`. */
  eventHandlers(): readonly string[]
}

/**
 * Loads and starts the Serf RPC server if `--serf-rpc` is set. Throws `unavailable` if the server cannot listen, and
 * passes on any error from reading the token file.
 */
export async function serveSerf(init: SerfBackendInit, log: Logger): Promise<SerfRpc | undefined> {
  const { serfRpc, serfRpcAuthFile } = init.node.config
  if (serfRpc === undefined) return undefined
  const { createSerfRpc } = await import('./index.ts')
  const token = serfRpcAuthFile === undefined ? undefined : tokenIn(await readTokenFile(serfRpcAuthFile, SERF), SERF)
  const rpc = await createSerfRpc({
    ...endpointOf(parseAddress(serfRpc)),
    token,
    backend: createSerfBackend(init, log),
    log,
  })
  log.info({ address: rpc.address, token: token !== undefined }, `listening for Serf RPC clients on ${rpc.address}`)
  return rpc
}

/** Implements Serf's commands. Those that need a fleet throw `unclaimed` until the daemon has joined one. */
function createSerfBackend(init: SerfBackendInit, log: Logger): SerfBackend {
  const { node: self, cluster } = init
  const { queries, eventBus } = cluster
  const { members, list } = memberFinder(cluster)
  const events = (): Events => {
    cluster.trust.demand()
    return cluster.events()!
  }
  const onReplayError = (error: unknown): void => log.error({ err: error }, 'failed to replay events to Serf clients')
  const replayed = createEventBus(onReplayError)
  let hasReplayed = false
  const streamHistory = async (): Promise<void> => {
    for await (const event of events().history(new AbortController().signal)) replayed.publish({ type: 'event', event })
  }
  return {
    now: self.now,
    members: list,
    async join(targets, signal) {
      let reached = 0
      for (const token of targets.filter(isToken)) reached += (await joinFleet(init, { token }, signal)).reached.length
      const addresses = targets.filter(target => !isToken(target)).map(withPort)
      if (addresses.length > 0) reached += (await joinFleet(init, { addresses }, signal)).reached.length
      return reached
    },
    replay() {
      init.host.handlers.replay()
      if (!hasReplayed) streamHistory().catch(onReplayError)
      hasReplayed = true
    },
    async leave() {
      const joined = members()
      await self.prepareToLeave()
      await joined.leave()
    },
    stop: () => self.requestStop({ leave: true }),
    async forceLeave(node, prune) {
      // Require an exact name or id, as Serf does. With fleetctl's prefix matching, `web1` could mark `web10` as left.
      const all = list()
      if (!all.some(({ id, name }) => name === node || id === node))
        throw new FleetError('not-found', `no member ${JSON.stringify(node)}; see "fleetctl members"`)
      forceLeave(init, node, prune)
    },
    async changeTags(set, remove) {
      await changeTags(init, { set, delete: remove.filter(key => !Object.hasOwn(set, key)) })
    },
    async fire(event) {
      assertNotReserved(event.name)
      await events().fire(event)
    },
    async query(query, on, signal) {
      const all = withoutSuperseded(list())
      const named = new Set(query.nodes)
      const nodes = all.filter(({ id, name }) => named.has(name) || named.has(id)).map(({ id }) => id)
      // If none of the requested nodes is a member, just wait out the timeout, as Serf does. Sending the query with an
      // empty node filter would reach every node.
      if (named.size > 0 && nodes.length === 0)
        return sleep(Math.min(query.timeoutMs || defaultTimeout(all.length), LIMITS.queryTimeout), undefined, {
          signal,
        })
      await queries.ask({ ...query, nodes, groups: [], zones: [] }, on, signal)
    },
    coordinate(node) {
      const all = list()
      const named = all.filter(({ name }) => name === node)
      const found = named.find(({ status }) => status === 'alive') ?? named[0] ?? all.find(({ id }) => id === node)
      return found?.coordinate ?? undefined
    },
    listen(listener) {
      const ends = [eventBus.subscribe(listener), replayed.subscribe(listener)]
      return () => {
        for (const end of ends) end()
      }
    },
    logs: (level, listener) => self.logTap.listen(level, listener),
    stats: () => statsOf(init, init.eventHandlers()),
  }
}

/** Adds the default port to a bare host. */
const withPort = (address: string): string => completeAddress(address, { port: PEER_PORT })

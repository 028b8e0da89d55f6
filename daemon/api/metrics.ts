import { readdir } from 'node:fs/promises'
import { Counter, Gauge, Registry } from 'prom-client'
import {
  isReachable,
  knownHealth,
  type MemberStatus,
  type PromiseReport,
  type RolloutStatusView,
  type SnapshotStatus,
} from '../../protocol/index.ts'
import { isOver } from '../../rollout/index.ts'
import type { PeriodicGc } from '../base/periodic-gc.ts'
import { nextTurn } from '../base/turns.ts'
import { registerAppMetrics } from './app-metrics.ts'
import type { ServerDeps } from './deps.ts'

const STATUSES: readonly MemberStatus[] = ['alive', 'suspect', 'failed', 'left', 'away', 'overdue']

/** The Prometheus metrics at `/metrics`. Values are collected on each scrape. */
export function createMetrics(deps: ServerDeps, gc: Pick<PeriodicGc, 'collections' | 'heapAfter'>): Registry {
  const { node, cluster, host } = deps
  const { images, retention, replicator, copyOrders, scrub } = deps.images
  const { groups, rollouts } = deps.rollouts
  const registry = new Registry()
  const gauge = <L extends string = never>(
    name: string,
    help: string,
    collect: (set: Gauge<L>) => void | Promise<void>,
    labelNames: readonly L[] = [],
  ): void => {
    new Gauge({
      name,
      help,
      labelNames,
      registers: [registry],
      async collect() {
        // Yield to the event loop first, because several gauges iterate over all members.
        await nextTurn()
        // Drop series whose labels no longer exist.
        if (labelNames.length > 0) this.reset()
        await collect(this as unknown as Gauge<L>)
      },
    })
  }
  const counter = (name: string, help: string, value: () => number): void => {
    new Counter({
      name,
      help,
      registers: [registry],
      collect() {
        this.reset()
        this.inc(value())
      },
    })
  }
  const counterBy = (name: string, help: string, label: string, values: () => ReadonlyMap<string, number>): void => {
    new Counter({
      name,
      help,
      labelNames: [label],
      registers: [registry],
      collect() {
        this.reset()
        for (const [key, value] of values()) this.inc({ [label]: key }, value)
      },
    })
  }
  gauge(
    'fleet_info',
    'Always 1. The labels identify this node.',
    set => {
      const { zone, group } = node.labels()
      set.set({ node: cluster.network.self, name: node.config.name, zone, group, version: node.version }, 1)
    },
    ['node', 'name', 'zone', 'group', 'version'],
  )
  gauge(
    'fleet_members',
    'Members by status, including this node.',
    set => {
      const members = cluster.members()?.members() ?? []
      for (const status of STATUSES) set.set({ status }, members.filter(each => each.status === status).length)
    },
    ['status'],
  )
  gauge(
    'fleet_members_health',
    'Alive or suspect members, by their reported health.',
    set => {
      const members = (cluster.members()?.members() ?? []).filter(isReachable)
      for (const health of knownHealth.options)
        set.set({ health }, members.filter(each => each.health === health).length)
    },
    ['health'],
  )
  gauge('fleet_members_alive', 'Alive or suspect members, including this node.', set =>
    set.set(cluster.members()?.stats().alive ?? 0),
  )
  gauge('fleet_members_failed', 'Failed members.', set => set.set(cluster.members()?.stats().failed ?? 0))
  gauge('fleet_links', 'Peers with an open gossip connection.', set => set.set(cluster.network.links().length))
  gauge('fleet_health_score', 'Local health score of the failure detector, from 0 (healthy) to 8 (worst).', set =>
    set.set(cluster.members()?.stats().healthScore ?? 0),
  )
  const { traffic } = cluster.network
  counter(
    'fleet_network_sent_bytes_total',
    'Bytes sent to peers, excluding image chunks on dedicated connections.',
    () => traffic().sentBytes,
  )
  counter(
    'fleet_network_received_bytes_total',
    'Bytes received from peers, excluding image chunks on dedicated connections.',
    () => traffic().receivedBytes,
  )
  counter('fleet_connections_total', 'Total inbound and outbound peer connections opened.', () => traffic().connections)
  counterBy(
    'fleet_gossip_messages_total',
    'Gossiped messages received, without duplicates.',
    'topic',
    () => traffic().heard,
  )
  counterBy(
    'fleet_requests_total',
    'Requests sent to peers, except those that set up relays and bulk connections.',
    'service',
    () => traffic().requests,
  )
  counterBy(
    'fleet_ledger_rounds_total',
    'Rounds of Paxos requests that this node sent to ledger voters.',
    'phase',
    () => groups.stats.rounds,
  )
  counter('fleet_ledger_notices_total', 'Ledger values gossiped by this node.', () => groups.stats.gossiped)
  gauge(
    'fleet_ledger_notice_max_bytes',
    'Size of the largest message in which this node gossiped a ledger value, in bytes.',
    set => set.set(groups.stats.largestGossipBytes),
  )
  const perGroup = (name: string, help: string, value: (rollout: RolloutStatusView) => number): void =>
    gauge(
      name,
      help,
      set => {
        for (const rollout of rollouts.list()) set.set({ group: rollout.group }, value(rollout))
      },
      ['group'],
    )
  perGroup('fleet_rollout_generation', "Generation of the group's newest rollout.", ({ generation }) => generation)
  perGroup(
    'fleet_rollout_permits',
    'Permits currently held in the group.',
    ({ group }) => groups.known(group)?.permits.length ?? 0,
  )
  const phasesIn = (newest: RolloutStatusView): RolloutStatusView['phase'][] =>
    [newest, ...rollouts.concurrent().filter(({ group }) => group === newest.group)].map(({ phase }) => phase)
  perGroup('fleet_rollout_under_way', '1 while any rollout of the group is unfinished, else 0.', newest =>
    Number(!phasesIn(newest).every(isOver)),
  )
  perGroup('fleet_rollout_paused', '1 while any rollout of the group is paused, else 0.', newest =>
    Number(phasesIn(newest).includes('paused')),
  )
  gauge(
    'fleet_rollout_nodes',
    "Number of nodes in the group's latest rollout, by state: ok, failed or pending.",
    set => {
      for (const { group, ok, failed, pending } of rollouts.list())
        for (const [state, count] of Object.entries({ ok, failed, pending })) set.set({ group, state }, count)
    },
    ['group', 'state'],
  )
  gauge('fleet_images_held', 'Images that this node can serve.', set => set.set(images.servable().length))
  gauge('fleet_images_pinned', 'Images pinned on this node.', set =>
    set.set(images.list().filter(image => retention.isPinned(image.digest)).length),
  )
  gauge('fleet_copies_lacking', 'Requested image replicas that are missing or incomplete, over all images.', set => {
    const statuses = copyOrders.all().flatMap(({ body }) => replicator.status(body.image) ?? [])
    const whole = (holders: (typeof statuses)[number]['holders']): number => holders.filter(each => each.whole).length
    set.set(statuses.reduce((sum, { wanted, holders }) => sum + wanted - whole(holders), 0))
  })
  gauge(
    'fleet_store_bytes',
    'Size of the stored image chunks, in bytes, excluding deleted chunks whose space has not been reclaimed yet.',
    set => set.set(retention.bytes()),
  )
  gauge('fleet_store_quota_bytes', 'Limit on the disk space for image chunks (--quota), in bytes.', async set =>
    set.set((await retention.space()).quota),
  )
  gauge('fleet_disk_free_bytes', "Free space on the data directory's disk, in bytes.", async set =>
    set.set((await retention.space()).free),
  )
  gauge(
    'fleet_disk_floor_bytes',
    'Minimum disk space that the image store leaves free (--min-free), in bytes.',
    async set => set.set((await retention.space()).minFree),
  )
  counter(
    'fleet_image_received_bytes_total',
    'Bytes of image chunks received from peers, after compression.',
    () => images.traffic().received,
  )
  counter(
    'fleet_image_sent_bytes_total',
    'Bytes of image chunks sent to peers, after compression.',
    () => images.traffic().sent,
  )
  counter('fleet_scrub_chunks_total', 'Stored chunks verified against their digests.', () => scrub.stats().read)
  counter('fleet_chunks_damaged_total', 'Stored chunks that did not match their digests.', () => scrub.stats().damaged)
  counter('fleet_chunks_mended_total', 'Damaged chunks repaired from a peer.', () => scrub.stats().repaired)
  gauge('fleet_chunks_lacking', 'Damaged chunks that have not been repaired yet.', set =>
    set.set(scrub.stats().lacking),
  )
  const perPromise = (name: string, help: string, value: (promise: PromiseReport) => number | undefined): void =>
    gauge(
      name,
      help,
      set => {
        for (const promise of host.promises.states() ?? []) {
          const known = value(promise)
          if (known !== undefined) set.set({ promise: promise.name }, known)
        }
      },
      ['promise'],
    )
  perPromise('fleet_promise_broken', '1 while the promise (host check) is failing, else 0.', ({ state }) =>
    state === 'broken' || state === 'repairing' ? 1 : 0,
  )
  perPromise(
    'fleet_promise_kept_ratio',
    'Fraction of the last 24 hours in which the promise (host check) was passing, from 0 to 1.',
    ({ kept }) => (kept === undefined ? undefined : kept / 1000),
  )
  counter('fleet_promise_repairs_total', 'Repairs started for failing promises (host checks).', () =>
    host.promises.repairs(),
  )
  const perSnapshots = (name: string, help: string, value: (status: SnapshotStatus) => number | null): void =>
    gauge(
      name,
      help,
      set => {
        for (const [app, status] of host.data.statuses()) {
          const known = value(status)
          if (known !== null) set.set({ app }, known)
        }
      },
      ['app'],
    )
  const ageOf = (at: number | null): number | null => at && Math.max(0, Date.now() - at) / 1000
  perSnapshots('fleet_snapshot_age_seconds', "Age of the app's newest snapshot on this host.", ({ at }) => ageOf(at))
  perSnapshots('fleet_snapshot_copies', "Other hosts that hold the app's newest snapshot.", ({ copies }) => copies)
  perSnapshots(
    'fleet_snapshot_copied_age_seconds',
    "Age of the app's newest snapshot that another host or the offsite repository has.",
    ({ safeAt }) => ageOf(safeAt),
  )
  perSnapshots(
    'fleet_snapshot_problem',
    "1 while the app's snapshots are overdue, have too few copies or are behind offsite, else 0.",
    ({ problem }) => Number(problem !== undefined),
  )
  registerAppMetrics(registry, deps)
  const handlers = host.handlers.stats
  counter('fleet_handlers_started_total', 'Event handler runs started.', () => handlers().started)
  counter('fleet_handlers_failed_total', 'Event handler runs that failed or timed out.', () => handlers().failed)
  counter('fleet_handlers_timed_out_total', 'Event handler runs killed after their timeout.', () => handlers().timedOut)
  counter(
    'fleet_handlers_dropped_total',
    'Member events and queries dropped because event handlers were too slow.',
    () => handlers().dropped,
  )
  gauge('fleet_handlers_running', 'Event handlers currently running.', set => set.set(handlers().running))
  gauge('fleet_handlers_queued', 'Member events and queries queued for event handlers.', set =>
    set.set(handlers().queued),
  )
  gauge('process_start_time_seconds', 'Start time of the daemon, in seconds since the Unix epoch.', set =>
    set.set(node.startedAt / 1000),
  )
  counter('process_cpu_seconds_total', 'Total user and system CPU time, in seconds.', () => {
    const { user, system } = process.cpuUsage()
    return (user + system) / 1e6
  })
  gauge('process_resident_memory_bytes', 'Resident memory.', set => set.set(process.memoryUsage.rss()))
  // The next three metrics help to detect leaks.
  gauge('process_open_fds', 'Open file descriptors.', async set => {
    const open = await readdir('/proc/self/fd').catch(() => [])
    set.set(open.length)
  })
  gauge('nodejs_active_resources', 'Timers, sockets and other resources that keep the event loop alive.', set =>
    set.set(process.getActiveResourcesInfo().length),
  )
  gauge(
    'fleet_heap_after_collection_bytes',
    'Heap in use after the latest full garbage collection; 0 before the first.',
    set => set.set(gc.heapAfter() ?? 0),
  )
  counter(
    'fleet_collections_total',
    'Full garbage collections requested by the daemon, every five minutes and on SIGUSR2.',
    () => gc.collections(),
  )
  return registry
}

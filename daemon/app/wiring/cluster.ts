import { PROFILES } from '../../../membership/index.ts'
import type { ClusterDeps } from '../../api/deps.ts'
import { leadMs, wallClock } from '../../base/clock.ts'
import { createCheckup } from '../../cluster/checkup/index.ts'
import { createJoinLifecycle, type JoinLifecycle } from '../../cluster/join.ts'
import { withNamesakeFilter } from '../../cluster/members/namesake-filter.ts'
import { createQueries } from '../../cluster/queries/index.ts'
import type { EventHandlers } from '../../host/handlers/index.ts'
import { memoryForReleases } from '../../host/memory.ts'
import type { Ledger } from '../../ledger/index.ts'
import type { DaemonContext } from './context.ts'
import type { HostParts } from './host.ts'
import type { ImageServices } from './images.ts'

/** Membership, user events, queries and the checks of `fleetctl doctor`. */
export interface Cluster extends ClusterDeps {
  readonly lifecycle: JoinLifecycle
}

export function createCluster(
  context: DaemonContext,
  init: { handlers: EventHandlers; imageServices: ImageServices; ledger: Ledger; host: HostParts },
): Cluster {
  const { node, config, live, version, launched, exactNow, eventBus, health } = context
  const { dataDir, network, subscriptions, trust, directory, documents, now, random, log } = node
  const { handlers, imageServices, ledger, host } = init
  const queries = createQueries({
    network,
    trust,
    epoch: dataDir.epoch,
    members: directory.members,
    onQuery: query => eventBus.publish({ type: 'query', query }),
    now,
    leadMs: () => leadMs(now),
    random,
    log,
  })
  subscriptions.eventsTopic('query', queries.gossip.query)
  subscriptions.eventsTopic('answer', queries.gossip.answer)
  const checkup = createCheckup({
    network,
    members: directory.all,
    disk: async () => ({ path: dataDir.path, ...(await imageServices.retention.space()) }),
    healthScore: () => directory.members()?.stats().healthScore ?? 0,
    damagedChunks: () => imageServices.scrub.stats().lacking,
    damagedFiles: dataDir.damage.list,
    twin: () => directory.members()?.duplicate() ?? null,
    now,
    refusal: context.refusals.last,
    wall: wallClock,
    trusted: node.latest,
    random,
  })
  const lifecycle = createJoinLifecycle(node, {
    version,
    launched,
    exactNow,
    eventBus: withNamesakeFilter(eventBus, {
      self: { id: network.self, name: config.name },
      find: directory.find,
      now,
    }),
    name: config.name,
    features: host.features,
    memory: memoryForReleases(config.layers),
    profile: () => ({ ...PROFILES[config.profile](), reapAfter: config.reapAfter }),
    labels: live,
    heads: context.witness,
    plans: { isCurrent: ledger.isCurrent, auditForged: ledger.validator.auditForged },
    hooks: {
      enterGroup: host.enterGroup,
      services: host.shared.services.offered,
      privateNetwork: () => host.privateNetwork?.record(),
      followEvents: handlers.follow,
      async joined(group) {
        health.changed()
        await ledger.start(group)
        host.joined()
      },
    },
  })
  return {
    lifecycle,
    trust,
    network,
    invites: context.invites,
    queries,
    checkup,
    eventBus,
    audit: node.audit,
    auditor: context.auditor,
    fleetTime: node.fleetClock.now,
    members: directory.members,
    events: lifecycle.events,
    enter: lifecycle.enter,
    acceptPolicy: documents.acceptPolicy,
    acceptRevocation: documents.acceptRevocation,
    spread: directory.spread,
    changeTags: live.changeTags,
  }
}

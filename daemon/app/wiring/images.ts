import type { Digest } from '../../../protocol/index.ts'
import { openStore } from '../../../rollout/index.ts'
import type { ImageDeps } from '../../api/deps.ts'
import { wallClock } from '../../base/clock.ts'
import { createListeners } from '../../base/listeners.ts'
import { auditImageAdded, auditImageRemoved } from '../../images/audit-entries.ts'
import { type ImageDemand, neededImages, wantedReplicas } from '../../images/demand.ts'
import { createEndorsements } from '../../images/endorsements.ts'
import { createImageHints, type ImageHints } from '../../images/hints.ts'
import { imagePeersOf } from '../../images/image-peers.ts'
import {
  createHolders,
  createImages,
  createRetention,
  createScrub,
  createSpareCopies,
  createThrottles,
  type Holders,
  type Images,
  openPins,
  type SpareCopies,
  type Throttles,
} from '../../images/index.ts'
import { createReplicaOrders, createReplicator, type Replicator } from '../../images/replicas/index.ts'
import { createPushes, type Pushes } from '../../images/tags/index.ts'
import { imageTagged } from '../../images/tags/pushes.ts'
import type { DaemonContext } from './context.ts'

/** The image store, and the parts that fill, serve, check and prune it. */
export interface ImageServices extends ImageDeps {
  readonly holders: Holders
  readonly hints: ImageHints
  /** Apps' data counts against the same limits. */
  readonly throttles: Throttles
  stop(): Promise<void>
}

export async function createImageServices(context: DaemonContext, demand: ImageDemand): Promise<ImageServices> {
  const { node, live, health } = context
  const { dataDir, network, subscriptions, trust, directory, documents, audit, now, latest, random, log } = node
  const damage = createListeners<[Digest]>()
  const store = await openStore(dataDir.path, dataDir.db, {
    onDamaged: damage.emit,
    onDamagedImage: () => dataDir.damage.note(`${dataDir.path}/db`, 'damaged'),
  })
  const retention = createRetention({
    store,
    directory: dataDir.path,
    pins: await openPins(dataDir),
    limits: live.settings,
    needed: () => neededImages(demand, store, replicator),
    now,
    log,
    onRemoved(removed) {
      for (const image of removed) auditImageRemoved(audit.note, image)
      health.changed()
    },
  })
  const endorsements = createEndorsements(store, trust.demand)
  const hints = createImageHints(node)
  const peers = imagePeersOf(node, image => [...replicator.holders(image), ...spareCopies.requesters(image)], hints)
  const throttles = await createThrottles({
    db: dataDir.db,
    limits: live.settings,
    zone: () => node.labels().zone,
    zoneOf: peer => directory.find(peer)?.zone ?? '',
    now,
    log,
  })
  const images: Images = createImages({
    store: { ...store, endorse: endorsements.save },
    network: context.memberNetwork,
    throttle: throttles,
    now,
    random,
    log,
    ...peers,
    vouched: image => pushes.naming(image).length > 0,
    tagged: reference => imageTagged(pushes, reference),
    endorsed: endorsements.counts,
    onServableChange: health.changed,
    inDemand() {
      const { own, spare } = demand.retained(replicator.isWhole)
      return [...own, ...spare]
    },
    onComplete(image, how) {
      health.changed()
      auditImageAdded(audit.note, image, how)
    },
    during: retention.during,
    makeRoomBeside: retention.makeRoomBeside,
  })
  const scrub = await createScrub({ store, repair: images.repair, db: dataDir.db, log, start: random.int(256) })
  damage.subscribe(scrub.found)
  const onChange = (): void => {
    health.changed()
    replicator.consider()
  }
  const orders = createReplicaOrders({ trust, note: audit.note, onChange })
  const pushes: Pushes = await createPushes({
    network,
    trust,
    db: dataDir.db,
    polled: node.metered.pollFilter(),
    now: wallClock,
    latest,
    random,
    log,
    onChange,
  })
  const replicator: Replicator = createReplicator({
    self: network.self,
    wanted: () => wantedReplicas(orders, pushes),
    unordered: () => demand.forFailover(replicator.isWhole),
    images,
    has: store.has,
    hasRoom: retention.hasRoomForCopy,
    members: directory.all,
    now,
    log,
    onChange: health.changed,
  })
  const holders = createHolders({
    self: network.self,
    members: directory.all,
    isWhole: replicator.isWhole,
    replicas: image => replicator.status(image)?.holders.flatMap(({ node, whole }) => (whole ? [node] : [])) ?? [],
    hinted: hints.holders,
  })
  const spareCopies: SpareCopies = createSpareCopies({
    network: context.memberNetwork,
    members: directory.all,
    holders,
    images,
    has: store.has,
    hasRoom: retention.hasRoomForCopy,
  })
  damage.subscribe(replicator.recheck)
  documents.subscribe('copies', orders.take)
  subscriptions.links({ linkUp: pushes.linkUp })
  subscriptions.eventsTopic('push', pushes.gossip)
  return {
    store,
    images,
    retention,
    scrub,
    pushes,
    replicator,
    copyOrders: orders,
    holders,
    hints,
    throttles,
    spareCopies,
    async stop() {
      await replicator.stop()
      await pushes.stop()
      await scrub.stop()
      await retention.stop()
      await images.stop()
    },
  }
}

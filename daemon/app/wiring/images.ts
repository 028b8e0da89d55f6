import type { MemberView } from '../../../membership/index.ts'
import type { Digest } from '../../../protocol/index.ts'
import { type ImageStore, openStore, type WantedCopies } from '../../../rollout/index.ts'
import {
  createImages,
  createRetention,
  createScrub,
  createThrottles,
  type Images,
  type KeptFor,
  openPins,
  type Retention,
  type Scrub,
} from '../../images/index.ts'
import { createKeeper, createOrders, type Keeper, type Orders } from '../../images/replicas/index.ts'
import { COPIES, createPushes, type Pushes } from '../../images/tags/index.ts'
import { addressed } from '../../network/index.ts'
import type { Ground } from './context.ts'
import { createEndorsements } from './endorsements.ts'

/** The images that this node has, gets, gives and gives up. */
export interface Holdings {
  readonly store: ImageStore
  readonly images: Images
  readonly retention: Retention
  readonly scrub: Scrub
  readonly pushes: Pushes
  readonly keeper: Keeper
  /** How many copies of which image operators and publishers want. */
  readonly copyOrders: Orders
  stop(): Promise<void>
}

/**
 * `inUse`: what the layers need; undefined until every layer has found what it runs, and nothing is given up before. `isBrought`: whether a
 * rollout brings an image to anybody, who may have it from nobody else.
 */
export async function createHoldings(
  ground: Ground,
  inUse: () => Iterable<readonly [Digest, KeptFor]> | undefined,
  isBrought: (image: Digest) => boolean,
): Promise<Holdings> {
  const { dataDir, network, trust, roster, vitals, audit, now, random, log } = ground
  const onDamage: ((chunk: Digest) => void)[] = []
  const store = await openStore(dataDir.path, dataDir.db, {
    onDamaged(chunk) {
      for (const tell of onDamage) tell(chunk)
    },
  })
  function* needed(layers: Iterable<readonly [Digest, KeptFor]>): Generator<readonly [Digest, KeptFor]> {
    yield* layers
    for (const { digest } of store.images()) if (isBrought(digest)) yield [digest, 'wanted']
    for (const image of keeper.kept()) yield [image, 'copy']
  }
  const retention = createRetention({
    store,
    directory: dataDir.path,
    pins: await openPins(dataDir),
    limits: () => ground.present.settings,
    needed() {
      const layers = inUse()
      return layers && needed(layers)
    },
    now,
    log,
    onRemoved(gone) {
      for (const image of gone)
        audit.note({
          kind: 'image-removed',
          subject: image,
          text: `image ${image.slice(0, 12)} is removed from this node`,
          detail: { image },
        })
      vitals.changed()
    },
  })
  const endorsements = createEndorsements(store, trust.demand)
  const images: Images = createImages({
    store: { ...store, endorse: endorsements.save },
    // A provider need be no neighbour of ours, nor somebody whom we can dial.
    network: addressed(network, node => roster.find(node)?.addresses ?? []),
    // One of whom it is not known yet is taken to be here.
    isNear: peer => (roster.find(peer)?.zone ?? ground.present.labels.zone) === ground.present.labels.zone,
    throttle: await createThrottles({
      db: dataDir.db,
      limits: () => ground.present.settings,
      zone: () => ground.present.labels.zone,
      zoneOf: peer => roster.find(peer)?.zone ?? '',
      now,
      log,
    }),
    now,
    random,
    log,
    providers(image) {
      const holders = keeper.holders(image)
      return roster
        .all()
        .filter(member => member.id !== network.self && reachable(member))
        .filter(member => member.images.includes(image) || holders.includes(member.id))
        .map(member => member.id)
    },
    isSeed: (peer, image) => roster.find(peer)?.whole.includes(image) === true,
    groupSize: () => roster.all().filter(({ group }) => group === ground.present.labels.group).length,
    vouched: image => pushes.naming(image).length > 0,
    tagged(reference) {
      const [, repository, tag] = /^(.+):([^:/]+)$/.exec(reference) ?? []
      return repository === undefined ? undefined : pushes.resolve(repository, tag!)?.body.pushed.image
    },
    endorsed: endorsements.counts,
    onHoldings: vitals.changed,
    onComplete({ digest, manifest: { name, version, size } }, how) {
      vitals.changed()
      audit.note({
        kind: 'image-added',
        subject: `${name}:${version}`,
        text: `image ${name}:${version} (${digest.slice(0, 12)}, ${size} bytes) was ${how} here`,
        detail: { image: digest },
      })
    },
    during: retention.during,
    makeRoomBeside: retention.makeRoomBeside,
  })
  const scrub = await createScrub({ store, mend: images.mend, db: dataDir.db, log, start: random.int(256) })
  onDamage.push(scrub.found)
  const changed = (): void => {
    vitals.changed()
    keeper.consider()
  }
  const copyOrders = createOrders({ trust, note: audit.note, onChange: changed })
  const pushes: Pushes = await createPushes({
    network,
    trust,
    db: dataDir.db,
    now,
    latest: ground.latest,
    random,
    log,
    onChange: changed,
  })
  const keeper: Keeper = createKeeper({
    self: network.self,
    // What somebody asked for comes first: a node can tell the others of so many images alone.
    wanted: (): WantedCopies[] => [
      ...copyOrders.all().flatMap(({ body }) => (body.copies === 0 ? [] : [body])),
      ...pushes.live().map(({ body }) => ({
        image: body.pushed.image,
        name: body.repository,
        copies: COPIES,
        origin: body.node,
      })),
    ],
    images,
    has: store.has,
    hasRoom: retention.hasRoomForCopy,
    members: roster.all,
    now,
    log,
    onChange: vitals.changed,
  })
  onDamage.push(keeper.recheck)
  return {
    store,
    images,
    retention,
    scrub,
    pushes,
    keeper,
    copyOrders,
    async stop() {
      await keeper.stop()
      await pushes.stop()
      await scrub.stop()
      await retention.stop()
      await images.stop()
    },
  }
}

const reachable = (member: MemberView): boolean => member.status === 'alive' || member.status === 'suspect'

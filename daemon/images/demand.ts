import type { Digest } from '../../protocol/index.ts'
import type { ImageStore, WantedCopies } from '../../rollout/index.ts'
import type { ReplicaOrders, Replicator } from './replicas/index.ts'
import type { RetentionReason } from './retention.ts'
import { PUSH_REPLICAS, type Pushes } from './tags/index.ts'

type Needed = Iterable<readonly [Digest, RetentionReason]>

/** What layers and rollouts need from the image store. */
export interface ImageDemand {
  /** The images that layers use. Undefined during startup, until every layer has loaded its current image. */
  inUse(): Needed | undefined
  beingRolledOut(): readonly Digest[]
  /**
   * The images that a rollback, a failover or an outdated host would need: those of this host's layers (`own`), and
   * those that too few other members keep (`spare`).
   */
  retained(isWhole: (image: Digest) => boolean): { readonly own: readonly Digest[]; readonly spare: readonly Digest[] }
  /** The images that this node must fetch, so that an app can fail over. */
  forFailover(isWhole: (image: Digest) => boolean): readonly Digest[]
}

/**
 * Returns the images that must not be garbage-collected, with the reasons. Returns undefined until the images in use
 * are known.
 */
export function neededImages(
  demand: ImageDemand,
  store: ImageStore,
  replicator: Pick<Replicator, 'kept' | 'isWhole'>,
): Needed | undefined {
  function* all(inUse: Needed): Needed {
    const used = [...inUse]
    yield* used
    const { own, spare } = demand.retained(replicator.isWhole)
    const isCurrent = (image: Digest): boolean =>
      used.some(([each, why]) => each === image && (why === 'running' || why === 'wanted'))
    for (const image of own) if (!isCurrent(image)) yield [image, 'previous']
    for (const digest of demand.beingRolledOut()) if (store.image(digest) !== undefined) yield [digest, 'wanted']
    for (const image of [...replicator.kept(), ...spare]) yield [image, 'copy']
  }
  const inUse = demand.inUse()
  return inUse && all(inUse)
}

/**
 * Lists the replicas that the fleet should hold. A node can advertise only a limited number of images, so the list is
 * in priority order: replicas that operators ordered, then those of images pushed to a registry.
 */
export const wantedReplicas = (orders: ReplicaOrders, pushes: Pushes): WantedCopies[] => [
  ...orders.all().flatMap(({ body }) => (body.copies === 0 ? [] : [body])),
  ...pushes
    .live()
    .map(({ body }) => ({ image: body.pushed.image, name: body.repository, copies: PUSH_REPLICAS, origin: body.node })),
]

import type { Digest } from '../../protocol/index.ts'
import type { ImageStore, WantedCopies } from '../../rollout/index.ts'
import type { ReplicaOrders } from './replicas/index.ts'
import type { RetentionReason } from './retention.ts'
import { PUSH_REPLICAS, type Pushes } from './tags/index.ts'

type Needed = Iterable<readonly [Digest, RetentionReason]>

/** What layers and rollouts need from the image store. */
export interface ImageDemand {
  /** The images that layers use. Undefined during startup, until every layer has loaded its current image. */
  inUse(): Needed | undefined
  beingRolledOut(): readonly Digest[]
}

/**
 * Returns the images that must not be garbage-collected, with the reasons. Returns undefined until the images in use
 * are known.
 */
export function neededImages(
  demand: ImageDemand,
  store: ImageStore,
  replicas: () => Iterable<Digest>,
): Needed | undefined {
  function* all(inUse: Needed): Needed {
    yield* inUse
    for (const digest of demand.beingRolledOut()) if (store.image(digest) !== undefined) yield [digest, 'wanted']
    for (const image of replicas()) yield [image, 'copy']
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

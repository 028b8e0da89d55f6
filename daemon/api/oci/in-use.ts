import type { Digest } from '../../../protocol/index.ts'
import type { ClusterDeps, ImageDeps, RolloutDeps } from '../deps.ts'

export interface InUseDeps {
  readonly cluster: Pick<ClusterDeps, 'members'>
  readonly images: Pick<ImageDeps, 'retention' | 'copyOrders'>
  readonly rollouts: Pick<RolloutDeps, 'groups' | 'plans'>
}

/**
 * Tells whether a member runs an image, a ledger has it as a target, a plan may install it or roll back to it, an
 * operator has ordered copies of it, or this host keeps it for a reason of its own.
 * Undefined until this node is a member.
 */
export function imagesInUse({ cluster, images, rollouts }: InUseDeps): ((image: Digest) => boolean) | undefined {
  const members = cluster.members()?.members()
  if (members === undefined) return undefined
  const plans = rollouts.plans.newest().map(({ body }) => body)
  const groups = new Set([...members, ...plans].map(({ group }) => group))
  const isKeptHere = (image: Digest): boolean => images.retention.why(image).some(reason => reason !== 'copy')
  const all = new Set([
    ...members.flatMap(({ layers }) => layers.map(({ digest }) => digest)),
    ...[...groups].flatMap(group => Object.values(rollouts.groups.known(group)?.targets ?? {})),
    ...plans.flatMap(({ image, previous, lineage }) => [image, previous, ...lineage.map(past => past.image)]),
    ...images.copyOrders.all().flatMap(({ body }) => (body.copies === 0 ? [] : [body.image])),
  ])
  return image => all.has(image) || isKeptHere(image)
}

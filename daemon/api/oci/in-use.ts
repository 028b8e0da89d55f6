import type { Digest } from '../../../protocol/index.ts'
import { targetsOf } from '../../../rollout/index.ts'
import type { ServerDeps } from '../deps.ts'

/**
 * Returns a predicate that tells whether an image is in use: a member runs it, a ledger targets it, a plan may install
 * it or roll back to it, an operator has requested copies, or this host retains it for another reason. The source image
 * of a release that is in use also counts. Returns undefined until this node is a member.
 */
export async function imagesInUse(
  { cluster, images, rollouts }: ServerDeps,
  signal: AbortSignal,
): Promise<((image: Digest) => boolean) | undefined> {
  const members = cluster.members()?.members()
  if (members === undefined) return undefined
  const plans = rollouts.plans.newest().map(({ body }) => body)
  const groups = new Set([...members, ...plans].map(({ group }) => group))
  const all = new Set([
    ...members.flatMap(({ layers }) => layers.map(({ digest }) => digest)),
    ...[...groups]
      .flatMap(group => rollouts.groups.known(group) ?? [])
      .flatMap(value => Object.values(targetsOf(value))),
    ...plans.flatMap(({ image, previous, lineage }) => [image, previous, ...lineage.map(past => past.image)]),
    ...images.copyOrders.all().flatMap(({ body }) => (body.copies === 0 ? [] : [body.image])),
  ])
  const manifests = await Promise.all(
    [...all].map(image => (image == null ? undefined : rollouts.appPeers.manifest(image, signal))),
  )
  const released = new Set(manifests.flatMap(manifest => (manifest?.release === undefined ? [] : [manifest.index])))
  const isReleased = (image: Digest): boolean => {
    const manifest = images.images.get(image)?.manifest
    return manifest !== undefined && released.has(manifest.index)
  }
  let whyKept: ReturnType<typeof images.retention.whyKept> | undefined
  const isKeptHere = (image: Digest): boolean => {
    // Read the retention reasons on first use, so that they are current even if the caller waited in a queue.
    whyKept ??= images.retention.whyKept()
    return whyKept(image).some(reason => reason !== 'copy')
  }
  return image => all.has(image) || isKeptHere(image) || isReleased(image)
}

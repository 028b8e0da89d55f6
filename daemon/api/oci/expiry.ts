import type { Logger } from 'pino'
import type { Digest, NodeId } from '../../../protocol/index.ts'
import type { SerialQueue } from '../../base/serial-queue.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Images } from '../../images/index.ts'
import type { LivePush, Pushes } from '../../images/tags/index.ts'
import { expiredOf, type HeldManifest } from './expired.ts'

/** The limits on fetching unknown image manifests from peers, per repository and expiry pass. */
const MAX_LEARNED_IMAGES = 16
const LEARN_TIMEOUT_MS = 5_000

/** The value of `--oci-keep`, and the callbacks needed to enforce it. */
export interface ExpiryPolicy {
  /** The number of untagged manifests to keep in each repository. */
  readonly keep: number
  /**
   * Returns a predicate that matches images which hosts run, or which a rollout or rollback may install. Returns
   * undefined if this node does not know those images yet.
   */
  readonly inUse: (signal: AbortSignal) => Promise<((image: Digest) => boolean) | undefined>
  /** Publishes the deletion of an expired manifest to the fleet. */
  readonly publish: Pushes['publish']
}

export interface ExpiryInit extends ExpiryPolicy {
  readonly node: NodeId
  readonly pushes: Pick<Pushes, 'live' | 'of'>
  readonly images: Pick<Images, 'get' | 'learn'>
  /** Blocks pushes while expired manifests are selected and their deletions are published. */
  readonly inTurn: SerialQueue
  readonly signal: AbortSignal
  readonly log: Logger
}

/**
 * Deletes old untagged manifests that were pushed to this node. Deleting a manifest only stops the replication of its
 * image. Each node frees the disk space when it needs room, but keeps the images that its own slots use.
 */
export class Expiry {
  private readonly due = new Set<string>()
  private running: Promise<void> | undefined

  constructor(private readonly init: ExpiryInit) {}

  /** Schedules an expiry pass over one repository, or by default over every repository pushed to this node. */
  consider(repository?: string): void {
    const { pushes, node } = this.init
    if (repository !== undefined) this.due.add(repository)
    else for (const { body } of pushes.live()) if (body.node === node) this.due.add(body.repository)
    if (this.due.size > 0) this.running ??= this.work()
  }

  async settled(): Promise<void> {
    await this.running
  }

  private async work(): Promise<void> {
    for (const repository of this.due) {
      this.due.delete(repository)
      await this.expire(repository).catch(error =>
        this.init.log.warn({ err: error, repository }, `cannot delete old manifests of ${repository}; will try again`),
      )
    }
    this.running = undefined
  }

  private async expire(repository: string): Promise<void> {
    const { node, keep, inUse, publish, inTurn, signal } = this.init
    if (signal.aborted || !this.manifestsOf(repository, () => false).some(each => each.node === node && !each.isNeeded))
      return
    await this.learnImages(repository)
    const isUsed = await inUse(signal)
    if (isUsed === undefined) return
    await inTurn(async () => {
      for (const each of expiredOf(this.manifestsOf(repository, isUsed), keep, Date.now()))
        if (each.node === node && !signal.aborted)
          await publish({ repository, reference: `sha256:${each.pushed.manifest}`, pushed: null })
    })
  }

  /**
   * Fetches the repository's image manifests that this node lacks. They are needed because an index pushed to another
   * node may list manifests that were pushed to this one.
   */
  private async learnImages(repository: string): Promise<void> {
    const { pushes, images, signal } = this.init
    const all = new Set(pushes.of(repository).map(({ body }) => body.pushed.image))
    const unknown = [...all].filter(image => images.get(image) === undefined).slice(0, MAX_LEARNED_IMAGES)
    await Promise.allSettled(unknown.map(image => images.learn(image, timeLimit(LEARN_TIMEOUT_MS, signal))))
  }

  private manifestsOf(repository: string, isUsed: (image: Digest) => boolean): (HeldManifest & { node: NodeId })[] {
    const live = this.init.pushes.of(repository)
    const isTag = ({ body }: LivePush): boolean => !body.reference.includes(':')
    const tags = live.filter(isTag)
    const tagged = new Set(tags.map(({ body }) => body.pushed.manifest))
    // A manifest has one push record for its digest and one for each tag. Prefer the digest's record, but fall back to
    // a tag's record if the digest's has not arrived yet.
    const records = new Map(
      [...tags, ...live.filter(push => !isTag(push))].map(({ body }) => [body.pushed.manifest, body]),
    )
    return [...records.values()].map(({ node, at, pushed }) => {
      const image = this.init.images.get(pushed.image)?.manifest
      return {
        node,
        at,
        pushed,
        isNeeded: tagged.has(pushed.manifest) || isUsed(pushed.image),
        cameByDigest: image === undefined || image.version === `sha256-${pushed.manifest}`,
        content: image?.blobs?.map(([digest]) => digest),
      }
    })
  }
}

import {
  agentImageProblem,
  assertMayRun,
  barriersOf,
  type Digest,
  FleetError,
  type Millis,
  type MissingImage,
  type Plan,
  type Statement,
} from '../../../protocol/index.ts'
import { type Conditions, type Donor, isOver, phaseOfPlan, type Unpacked } from '../../../rollout/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Holders, Images } from '../../images/index.ts'
import type { Ledger } from '../../ledger/index.ts'

/** How often a stalled fetch checks whether any member has the image. */
const HOLDER_CHECK_MS = 2_000
/**
 * The minimum download size for unpacking during the download. Smaller downloads finish before unpacking would start.
 */
const MIN_OVERLAPPED_BYTES = 8 * 1024 * 1024

export interface LayerFetchOptions {
  readonly onProgress?: (fraction: number) => void
  /** Called with details while no member has the image, and with undefined afterwards. */
  readonly onMissing?: (missing: MissingImage | undefined) => void
  /** Signals that unpacking can start during the download. Called at most once, and only if the download is large. */
  readonly onUnpackable?: (() => void) | undefined
}

/** The image operations of one layer. */
export interface LayerImages {
  /** Downloads and verifies the whole image, waiting for a holder if there is none. */
  fetch(image: Digest, signal: AbortSignal, options?: LayerFetchOptions): Promise<void>
  /**
   * Throws `unauthorized` unless the signers of the image and the plan are allowed to deploy the image to this layer.
   * Throws `refused` if the host has no room for another app.
   */
  authorize(image: Digest, plan: Statement<Plan> | undefined): void
  unpack(image: Digest, directory: string, signal: AbortSignal, donor?: Donor): Promise<Unpacked>
  /** `name:version`, or null if this node lacks the manifest. */
  labelOf(image: Digest): string | null
  /** Returns the image's requirements and whether it is reversible. Undefined if this node lacks the manifest. */
  conditionsOf(image: Digest): Conditions | undefined
}

export function createLayerImages(
  { trust, labels }: NodeContext,
  images: Pick<Images, 'fetch' | 'resolve' | 'unpack' | 'get'>,
  holders: Pick<Holders, 'missing'>,
  layer: string,
  isAgent: boolean,
  reserve: (layer: string) => void,
): LayerImages {
  const labelOf = (image: Digest): string | null => {
    const manifest = images.get(image)?.manifest
    return manifest === undefined ? null : `${manifest.name}:${manifest.version}`
  }
  return {
    async fetch(image, signal, { onProgress, onMissing, onUnpackable } = {}) {
      let hasBegun = false
      // Report the image as missing only if the fetch stalls. Even if no peer has a complete copy, the peers may
      // together have every chunk.
      const stalled = setInterval(() => onMissing?.(holders.missing(image, labelOf(image))), HOLDER_CHECK_MS)
      try {
        await images.fetch(image, {
          signal,
          withAll: true,
          isFollowed: onUnpackable !== undefined,
          onProgress({ done, total }) {
            if (!hasBegun && total - done >= MIN_OVERLAPPED_BYTES) onUnpackable?.()
            hasBegun = true
            stalled.refresh()
            onMissing?.(undefined)
            onProgress?.(total === 0 ? 1 : done / total)
          },
        })
      } finally {
        clearInterval(stalled)
        onMissing?.(undefined)
      }
    },
    authorize(image, plan) {
      const { manifest, endorsement } = images.resolve(image)
      const own = plan?.body.layer === layer && installs(plan.body, image) ? plan : undefined
      assertMayRun(trust.demand(), { manifest, endorsement, layer, group: labels().group, plan: own })
      const problem = isAgent ? agentImageProblem(manifest, process.arch) : undefined
      if (problem !== undefined)
        throw new FleetError('unauthorized', `${labelOf(image)} may not run in layer ${layer}: ${problem}`)
      if (manifest.release !== undefined && manifest.release.undeploy === undefined) reserve(layer)
    },
    unpack: images.unpack,
    labelOf,
    conditionsOf: image => images.get(image)?.manifest,
  }
}

/** Whether hosts must install this image before they can install the plan's target image. */
const isBarrier = (plan: Plan, image: Digest): boolean => barriersOf(plan).some(past => past.image === image)

/** Whether the plan installs this image, either as its target or as a barrier. */
const installs = (plan: Plan, image: Digest): boolean =>
  image === plan.image || (image !== plan.previous && isBarrier(plan, image))

/**
 * Lists the images that any group's unfinished rollouts need. They must be kept, since this node may have the only
 * copy.
 */
export function imagesBeingRolledOut(ledger: Pick<Ledger, 'known' | 'plans'>, now: Millis): Digest[] {
  // A plan with `coordination: local` counts as unfinished for as long as it has not expired, since a host may still
  // run it.
  const isFinished = ({ id, body }: Statement<Plan>): boolean => {
    const value = ledger.known(body.group)
    if (body.coordination === 'local' || value === undefined || value.generation < body.generation) return false
    return isOver(phaseOfPlan(value, id) ?? 'aborted')
  }
  return ledger.plans
    .newest()
    .filter(plan => now <= plan.body.notAfter && !isFinished(plan))
    .flatMap(({ body }) => [body, ...barriersOf(body)].map(({ image }) => image))
}

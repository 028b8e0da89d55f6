import {
  type Digest,
  INSTALLED_SYSTEM,
  type MissingImage,
  type Plan,
  type Statement,
  shortNameOf,
  toFleetError,
} from '../../../protocol/index.ts'
import type { ReplacementInput } from '../../../rollout/index.ts'
import type { LayerAudit } from './audit.ts'
import type { LayerInit } from './init.ts'
import type { LayerProgress } from './progress.ts'

/** Fetches an image and unpacks it into a spare slot. A request for another image cancels the one in progress. */
export interface LayerStaging {
  /**
   * Fetches and unpacks an image. Resolves with undefined if that image is already being staged, or if staging is
   * cancelled.
   */
  stage(image: Digest, plan: Statement<Plan> | undefined): Promise<ReplacementInput | undefined>
  /** The fraction of the image that has been fetched; 1 when idle. */
  progress(): number
  /** Describes the missing image if its fetch is stalled because no member has a copy. */
  missing(image: Digest | null): MissingImage | undefined
}

interface Attempt {
  readonly image: Digest
  readonly abort: AbortController
  missing?: MissingImage | undefined
  /** Set if the image is being unpacked during the fetch. Resolves to true if unpacking succeeded. */
  early?: Promise<boolean>
}

export function createStaging(
  init: LayerInit,
  parts: {
    audit: LayerAudit
    progress: LayerProgress
    saveTaintEvidence: (signal: AbortSignal) => Promise<void>
    checkData: (image: Digest) => Promise<void>
  },
  signal: AbortSignal,
): LayerStaging {
  const { driver } = init
  const { audit, saveTaintEvidence } = parts
  const isMachine = driver.system?.trial !== undefined
  let progress = 1
  let staging: Attempt | undefined

  const fill = async (image: Digest, signal: AbortSignal): Promise<void> => {
    await saveTaintEvidence(signal)
    await init.evidence.replicated()
    await driver.stage(
      { digest: image },
      (...where) => init.images.unpack(image, ...where),
      signal,
      parts.progress.written,
    )
  }
  const fetch = (attempt: Attempt, plan: Statement<Plan> | undefined, signal: AbortSignal): Promise<void> => {
    const fillEarly = async (): Promise<boolean> => {
      init.images.authorize(attempt.image, plan)
      await fill(attempt.image, signal)
      return true
    }
    const onUnpackable = (): void => {
      attempt.early = fillEarly().catch(() => false)
    }
    const reserveNames = async (): Promise<void> => {
      if (driver.names === undefined) return
      init.images.authorize(attempt.image, plan)
      await driver.names.reserve(attempt.image, signal)
    }
    let hasBegun = false
    // Unpack during the fetch only if all slots are empty. Otherwise unpacking could overwrite the rollback image
    // before the download has completed.
    const isEmpty = driver.system === undefined && driver.holds().length === 0
    return init.images.fetch(attempt.image, signal, {
      onUnpackable: isEmpty ? onUnpackable : undefined,
      onProgress(fraction) {
        // The manifest has arrived by now. A failure is reported when the image is unpacked.
        if (!hasBegun) reserveNames().catch(() => undefined)
        hasBegun = true
        progress = fraction
        init.host.onChange()
      },
      onMissing(missing) {
        attempt.missing = missing
      },
    })
  }

  return {
    async stage(image, plan) {
      if (staging !== undefined) {
        if (staging.image === image) return undefined
        staging.abort.abort()
      }
      const abort = new AbortController()
      const mine: Attempt = { image, abort }
      staging = mine
      const either = AbortSignal.any([signal, abort.signal])
      let step = image === INSTALLED_SYSTEM ? 'return to' : 'fetch'
      try {
        progress = 0
        if (image !== INSTALLED_SYSTEM) {
          await fetch(mine, plan, either)
          step = 'start'
          await parts.checkData(image)
          step = isMachine ? 'install' : 'unpack'
          init.images.authorize(image, plan)
        }
        parts.progress.unpacking()
        // Unpack now, unless that succeeded during the fetch. A failure of that early attempt is reported only if this
        // attempt fails too.
        if ((await mine.early) !== true) await fill(image, either)
        step = 'prepare for'
        if (plan?.body.image === image) await init.appData?.planRestores.staged(plan, either)
        // Two releases cannot run side by side on data that is replaced between them.
        const startsFirst = plan?.body.restores === undefined && (await driver.overlap?.isPossible(image))
        audit.staged(image)
        parts.progress.blocked(undefined)
        const ofImage = init.images.conditionsOf(image)
        const conditions = startsFirst ? { requires: {}, reversible: true, ...ofImage, startsFirst } : ofImage
        return { type: 'staged', image, ...(conditions === undefined ? {} : { conditions }) }
      } catch (error) {
        const isCancelled = either.aborted
        abort.abort()
        await mine.early
        if (isCancelled) return undefined
        const { code, message } = toFleetError(error)
        const reason = `cannot ${step} ${init.images.labelOf(image) ?? shortNameOf(image)}: ${message}`
        parts.progress.blocked(reason)
        return { type: 'stage-failed', image, reason, isFinal: isMachine && code === 'refused' }
      } finally {
        if (staging === mine) {
          staging = undefined
          progress = 1
        }
        init.host.onChange()
      }
    },
    progress: () => progress,
    missing: image => (staging?.image === image ? staging.missing : undefined),
  }
}

import { type Digest, toFleetError } from '../../protocol/index.ts'
import type { ReplacementInput } from '../../rollout/index.ts'
import type { LayerNotes } from './layer-audit.ts'
import type { LayerInit, Standing } from './layer-init.ts'
import type { LayerProgress } from './layer-progress.ts'

/** Brings images to this host and into a slot of a layer, one at a time: the latest replaces the one before. */
export interface Staging {
  /** Undefined where the image is on its way already, or is given up. */
  stage(image: Digest): Promise<ReplacementInput | undefined>
  /** How much of the image on its way is here; 1 while there is none. */
  progress(): number
}

export function createStaging(
  init: LayerInit,
  standing: Readonly<Standing>,
  parts: { notes: LayerNotes; progress: LayerProgress; keepMarked: (signal: AbortSignal) => Promise<void> },
  signal: AbortSignal,
): Staging {
  const { driver } = init
  const { notes, keepMarked } = parts
  let progress = 1
  let staging: { image: Digest; abort: AbortController } | undefined
  return {
    async stage(image) {
      if (staging !== undefined) {
        if (staging.image === image) return undefined
        staging.abort.abort()
      }
      const abort = new AbortController()
      const mine = { image, abort }
      staging = mine
      const either = AbortSignal.any([signal, abort.signal])
      let step = 'fetch'
      try {
        progress = 0
        // A slot is only given up once what takes its place is here.
        await init.fetch(image, either, fraction => {
          progress = fraction
          init.onChange()
        })
        step = 'unpack'
        init.authorize(image, standing.plan)
        parts.progress.unpacking()
        await keepMarked(either)
        await init.witnessed()
        await driver.stage({ digest: image }, (directory, until) => init.unpack(image, directory, until), either)
        notes.staged(image)
        parts.progress.blocked(undefined)
        const conditions = init.conditionsOf(image)
        return { type: 'staged', image, ...(conditions === undefined ? {} : { conditions }) }
      } catch (error) {
        if (either.aborted) return undefined
        const reason = `cannot ${step} ${init.labelOf(image) ?? image.slice(0, 12)}: ${toFleetError(error).message}`
        parts.progress.blocked(reason)
        return { type: 'stage-failed', image, reason }
      } finally {
        if (staging === mine) {
          staging = undefined
          progress = 1
        }
        init.onChange()
      }
    },
    progress: () => progress,
  }
}

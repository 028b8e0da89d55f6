import { toFleetError } from '../../../protocol/index.ts'
import type { Intent } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { flipFailure, type OverlapSteps } from '../../host/drivers/index.ts'
import { type Activation, type ActivationParts, EVIDENCE_TIMEOUT_MS, flipOptions, lateFlip } from './activate.ts'
import type { LayerInit, SharedLayerState } from './init.ts'

/** What the machine's effects mean in an update that starts first. The layer never goes out of service. */
export function createStartFirst(
  init: LayerInit,
  overlap: OverlapSteps,
  shared: Readonly<SharedLayerState>,
  { audit, saveTaintEvidence, onFlipped }: ActivationParts,
  signal: AbortSignal,
): Pick<Activation, 'flip' | 'drain' | 'undrain' | 'commit'> {
  const { driver } = init
  /** The audit log learns of this promotion when the layer starts. */
  const promotedBeforeStart = overlap.promotedUnder()
  return {
    async flip(image, actBy) {
      const late = lateFlip(init, image, actBy)
      if (late !== undefined) return late
      try {
        await overlap.start(image, signal, flipOptions(init, shared, image, signal))
        return { type: 'flipped', image, isBeside: true }
      } catch (error) {
        return { type: 'flip-failed', image, ...flipFailure(error) }
      }
    },
    async drain() {
      await saveTaintEvidence()
      await overlap.drainOld(signal).catch(() => undefined)
      return { type: 'drained', answer: 'ok', reason: 'the old instance gets no more traffic' }
    },
    async undrain() {
      const [{ intent }, image] = [shared, overlap.candidate()]
      const failure = intent?.act === 'replace' ? intent.failure : null
      try {
        if (image !== undefined && failure !== null)
          await init.evidence.collect('failed', failure, timeLimit(EVIDENCE_TIMEOUT_MS), image)
        await overlap.end(signal)
        if (image !== undefined && failure !== null) audit.flipped(driver.current().digest!, image)
        return { type: 'undrained' }
      } catch (error) {
        return { type: 'undrain-failed', reason: toFleetError(error).message }
      }
    },
    async commit() {
      const { taints, slot } = driver.current()
      const { from, to: image, token } = shared.intent as Extract<Intent, { act: 'replace' }>
      try {
        if (!(await overlap.promote(signal, flipOptions(init, shared, image, signal))))
          return { type: 'commit-failed', reason: 'the new instance is no longer healthy', isUnhealthy: true }
        if (token !== promotedBeforeStart) audit.flipped(image, from)
        if (driver.current().slot !== slot) audit.untainted(taints)
        onFlipped()
        return { type: 'committed', image }
      } catch (error) {
        return { type: 'commit-failed', reason: toFleetError(error).message }
      }
    },
  }
}

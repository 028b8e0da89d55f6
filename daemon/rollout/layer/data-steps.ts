import { type Digest, toFleetError } from '../../../protocol/index.ts'
import type { Activation } from './activate.ts'
import { lateFlip } from './activate.ts'
import type { LayerInit, SharedLayerState } from './init.ts'

type Steps = Pick<Activation, 'drain' | 'undrain' | 'flip'>

/** Adds to an update's steps what its plan does with the app's data. If that fails, the step is tried again. */
export function withDataSteps(init: LayerInit, shared: Readonly<SharedLayerState>, steps: Steps): Steps {
  const { intent } = shared
  const plan = intent?.act === 'replace' ? shared.planOf(intent.plan) : undefined
  const data = init.appData
  if (intent?.act !== 'replace' || plan === undefined || data === undefined) return steps
  const { planSnapshots, planRestores } = data
  const isForward = (image: Digest): boolean =>
    intent.kind === 'replace' && intent.failure === null && image === plan.body.image
  const failureOf = (work: () => Promise<unknown>): Promise<string | undefined> =>
    work().then(
      () => undefined,
      error => toFleetError(error).message,
    )
  // A first install and an update that starts first have no drain before their flip.
  const prepare = async (): Promise<void> => {
    await planSnapshots.beforeSwitch(plan)
    await planRestores.beforeDrain(plan)
  }
  return {
    async drain(image, token) {
      const reason = isForward(image) ? await failureOf(prepare) : undefined
      return reason === undefined ? steps.drain(image, token) : { type: 'drained', answer: 'busy', reason }
    },
    async flip(image, actBy) {
      const late = lateFlip(init, image, actBy)
      if (late !== undefined) return late
      const reason = await failureOf(async () => {
        if (!isForward(image)) return planRestores.undo(plan, image)
        await prepare()
        if (intent.converges !== true) await planRestores.beforeFlip(plan)
      })
      return reason === undefined ? steps.flip(image, actBy) : { type: 'flip-failed', image, why: 'busy', reason }
    },
    async undrain() {
      // The plan's release ends the hold when it starts.
      const isHeld = init.driver.dataControl?.heldFor() !== undefined
      const hasSwitched = init.driver.current().digest === plan.body.image && !isHeld
      const reason = hasSwitched ? undefined : await failureOf(() => planRestores.undo(plan, undefined))
      return reason === undefined ? steps.undrain() : { type: 'undrain-failed', reason }
    },
  }
}

import { type Digest, type Plan, type Statement, toFleetError } from '../../../protocol/index.ts'
import type { Activation } from './activate.ts'
import { lateFlip } from './activate.ts'
import type { LayerInit, SharedLayerState } from './init.ts'

type Steps = Pick<Activation, 'drain' | 'undrain' | 'flip'>

/** Adds to an update's steps what its plan does with the app's data. If that fails, the step is tried again. */
export function withDataSteps(init: LayerInit, shared: Readonly<SharedLayerState>, steps: Steps): Steps {
  const { intent } = shared
  const plan = intent?.act === 'replace' ? shared.planOf(intent.plan) : undefined
  const data = init.appData?.rollouts
  if (intent?.act !== 'replace' || plan === undefined || data === undefined) return steps
  const isForward = (image: Digest): boolean =>
    intent.kind === 'replace' && intent.failure === null && image === plan.body.image
  const failureOf = (work: (plan: Statement<Plan>) => Promise<unknown>): Promise<string | undefined> =>
    work(plan).then(
      () => undefined,
      error => toFleetError(error).message,
    )
  return {
    async drain(image, token) {
      const reason = isForward(image) ? await failureOf(each => data.beforeSwitch(each)) : undefined
      return reason === undefined ? steps.drain(image, token) : { type: 'drained', answer: 'busy', reason }
    },
    async flip(image, actBy) {
      const late = lateFlip(init, image, actBy)
      if (late !== undefined) return late
      const reason = await failureOf(async each => {
        if (!isForward(image)) return data.undo(each, image)
        await data.beforeSwitch(each)
        if (intent.converges !== true) await data.restoreFor(each)
      })
      return reason === undefined ? steps.flip(image, actBy) : { type: 'flip-failed', image, why: 'busy', reason }
    },
    async undrain() {
      const hasSwitched = init.driver.current().digest === plan.body.image
      const reason = hasSwitched ? undefined : await failureOf(each => data.undo(each, undefined))
      return reason === undefined ? steps.undrain() : { type: 'undrain-failed', reason }
    },
  }
}

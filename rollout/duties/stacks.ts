import { stateOf } from '../ledger/apps/app.ts'
import { dependenciesOf, mustRevert, unfinishedDeploys } from '../ledger/apps/stack-state.ts'
import { isAdded, waitsOnlyForStarted } from '../ledger/apps/stacks.ts'
import { asAppLedger } from '../ledger/state/read.ts'
import type { ActionOf, AppLedger, StackDeploy, StackStep } from '../ledger/state/value.ts'
import type { Duty, DutyView, Finding } from './duty.ts'
import { isVoter } from './voters.ts'

/**
 * How long a step waits for a dependency that only has to have started. Most become healthy sooner, which gives a
 * strict order. The limit is for one whose health depends on the step itself.
 */
export const STARTED_WAIT_MS = 30_000

/** Lets the steps of stack deploys begin where that depends on time, and sends them back after a failure. */
export const stacksDuty = (startedWaitMs: number): Duty => ({
  name: 'stacks',
  pacing: { takesTurns: true, timeoutMs: 5_000, retryMs: 2_000 },
  applies: view => isVoter(view) && unfinishedDeploys(asAppLedger(view.value)).length > 0,
  start() {
    let waitingSince = new Map<number, number>()
    return {
      observe: () => true,
      look(view) {
        const ledger = asAppLedger(view.value)
        const before = waitingSince
        waitingSince = new Map()
        return unfinishedDeploys(ledger).flatMap(deploy =>
          deploy.steps.flatMap((step, position): Finding[] => {
            const generation = deploy.first + position
            if (deploy.phase === 'reverting')
              return mayRevertNow(ledger, deploy, step) ? [due(view, generation, 'revert')] : []
            if (!waitsOnlyForStarted(ledger, deploy, step)) return []
            waitingSince.set(generation, before.get(generation) ?? view.now.monotonic)
            const inMs = waitingSince.get(generation)! + startedWaitMs - view.now.monotonic
            return [inMs > 0 ? { type: 'later', inMs } : due(view, generation, 'begin')]
          }),
        )
      },
    }
  },
})

export const stacks: Duty = stacksDuty(STARTED_WAIT_MS)

const due = ({ now }: DutyView, generation: number, move: ActionOf<'stack-step'>['move']): Finding => ({
  type: 'due',
  key: `${generation} ${move}`,
  action: { type: 'stack-step', generation, move, now: now.wall },
})

/**
 * Finished steps go back in the order in which they came, so that each old release finds its dependencies serving. An
 * app that only has to stop does so at once, since an old release may need its port.
 */
function mayRevertNow(ledger: AppLedger, deploy: StackDeploy, step: StackStep): boolean {
  const isGoingBack = (other: StackStep): boolean =>
    mustRevert(other) || (other.isSuperseded !== true && stateOf(ledger, other.app).phase === 'reversing')
  if (!mustRevert(step)) return false
  return step.state !== 'done' || isAdded(stateOf(ledger, step.app)) || !dependenciesOf(deploy, step).some(isGoingBack)
}

// Says what became of the other services when a stack deploy failed or was undone.
import { isStop, isUndeployment, type StackDeployView, type StepView } from '../../../protocol/index.ts'
import { plain } from '../../output/text.ts'
import { listed } from '../deploy/preflight.ts'
import type { Action } from '../deploy/report.ts'
import { serviceOf } from './find.ts'

/** Returns one line for each outcome. */
export function outcomesOf(
  { stack, steps }: StackDeployView,
  hasBegun: (app: string) => boolean,
  actions?: ReadonlyMap<string, Action>,
): string[] {
  const services = new Map<string, string[]>()
  for (const step of steps) {
    const outcome = outcomeOf(step, hasBegun(step.app), actions?.get(step.app))
    if (outcome !== undefined) services.set(outcome, [...(services.get(outcome) ?? []), serviceOf(stack, step.app)])
  }
  return [...services].map(([outcome, names]) => plain(`  services that ${outcome}: ${listed(names)}`))
}

function outcomeOf(
  { state, version, stopped, sameRelease }: StepView,
  hasBegun: boolean,
  action: Action | undefined,
): string | undefined {
  if (state === 'reverted') return !hasBegun ? 'were left as they were' : stopped ? 'were stopped' : 'went back'
  if (state !== 'done') return undefined
  if (version !== null && isUndeployment(version)) return 'were removed'
  if (isStop(version)) return 'were stopped'
  if (action === 'start') return 'were started'
  return sameRelease
    ? 'were only restarted, scaled or moved'
    : 'kept their new release, because they have data or cannot be rolled back'
}

import type { Plan, Statement } from '../../../protocol/index.ts'
import type { KnownPlans } from '../../../rollout/index.ts'
import type { Plans } from '../../ledger/plans.ts'
import { compileSelector, type Selector } from '../apps/selector.ts'

type Tags = Readonly<Record<string, string>>

/**
 * Matches plans' selectors against a host's tags. Patterns are compiled in the background: until then the plan counts as
 * unknown, and `onCompiled` is called afterwards.
 */
export function createPlanSelection(plans: Pick<Plans, 'get'>, onCompiled: () => void): (tags: Tags) => KnownPlans {
  const selectors = new WeakMap<Statement<Plan>, Selector | 'compiling'>()

  function selectorFor(plan: Statement<Plan>): Selector | 'compiling' {
    const { select } = plan.body
    if (select === undefined || select.length === 0) return () => select !== undefined
    if (!selectors.has(plan)) {
      selectors.set(plan, 'compiling')
      void compileSelector(select)
        // Unusable patterns select nobody, so the plan binds only its roster.
        .catch((): Selector => () => false)
        .then(selector => {
          selectors.set(plan, selector)
          onCompiled()
        })
    }
    return selectors.get(plan)!
  }

  return tags => id => {
    const plan = plans.get(id)
    const selector = plan && selectorFor(plan)
    return plan === undefined || typeof selector !== 'function' ? undefined : { plan, selects: selector(tags) }
  }
}

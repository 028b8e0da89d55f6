import { LIMITS, type Plan } from '../../protocol/index.ts'
import type { PlanRequest } from './plan.ts'

type Request = Omit<PlanRequest, 'window'> & { readonly select?: Readonly<Record<string, string>> }

/** Warnings about what the operator asked for and the plan does not say. */
export function adjustments({ select = {} }: Request, plan: Plan): string[] {
  const found: string[] = []
  if (Object.keys(select).length > 0 && plan.select === undefined)
    found.push(
      `hosts cannot evaluate --select, so the plan binds only the hosts that match now, and none that joins later; use RE2 syntax (no look-around or back-references), at most ${LIMITS.tagPattern} characters a pattern, and a daemon newer than 0.1`,
    )
  return found
}

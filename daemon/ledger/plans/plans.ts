import { type Digest, LIMITS, type Plan, type Statement } from '../../../protocol/index.ts'

/** The verified plans that this node has seen, by digest. Only each group's newest plans are kept. */
export interface Plans {
  get(id: Digest): Statement<Plan> | undefined
  /** Adds a plan, unless it is already known. */
  add(plan: Statement<Plan>): void
  /** Lists a group's plans, newest generation first. */
  of(group: string): readonly Statement<Plan>[]
  /** The newest plan for each layer of each group. */
  newest(): readonly Statement<Plan>[]
}

const KEPT_PER_GROUP = 32

export interface PlanHooks {
  onAdded?(plan: Statement<Plan>): void
  onEvicted?(plan: Statement<Plan>): void
  /** Protects a plan from eviction, however old it is. */
  isNeeded?(plan: Statement<Plan>): boolean
}

/**
 * Returns the plans of a list, newest first, that there is no room for. A stack deploy can have more plans than are
 * usually kept, and they arrive before the ledger refers to them, so it is kept whole.
 */
function beyondLimit(list: readonly Statement<Plan>[]): Statement<Plan>[] {
  const deploys = new Set(list.slice(0, KEPT_PER_GROUP).map(({ body }) => body.stack?.first))
  const isPart = ({ body: { stack } }: Statement<Plan>): boolean => stack !== undefined && deploys.has(stack.first)
  return list.slice(KEPT_PER_GROUP).filter((plan, at) => at >= LIMITS.apps || !isPart(plan))
}

export function createPlans({ onAdded, onEvicted, isNeeded }: PlanHooks = {}): Plans {
  const byId = new Map<Digest, Statement<Plan>>()
  const byGroup = new Map<string, Statement<Plan>[]>()
  return {
    get: id => byId.get(id),
    add(plan) {
      if (byId.has(plan.id)) return
      byId.set(plan.id, plan)
      const list = [...(byGroup.get(plan.body.group) ?? []), plan].sort((a, b) => b.body.generation - a.body.generation)
      const old = beyondLimit(list).filter(each => !isNeeded?.(each))
      byGroup.set(
        plan.body.group,
        list.filter(each => !old.includes(each)),
      )
      for (const each of old) {
        byId.delete(each.id)
        onEvicted?.(each)
      }
      if (byId.has(plan.id)) onAdded?.(plan)
    },
    of: group => byGroup.get(group) ?? [],
    newest: () =>
      [...byGroup.values()].flatMap(list =>
        list.filter(({ body }, at) => list.findIndex(other => other.body.layer === body.layer) === at),
      ),
  }
}

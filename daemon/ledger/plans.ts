import type { Digest, Plan, Statement } from '../../protocol/index.ts'

/** The plans that this node has seen and found signed by an operator, by digest. The newest of each group stay. */
export interface Plans {
  get(id: Digest): Statement<Plan> | undefined
  /** Idempotent. */
  add(plan: Statement<Plan>): void
  /** Newest generation first. */
  of(group: string): readonly Statement<Plan>[]
  /** The newest plan for each layer of each group. */
  newest(): readonly Statement<Plan>[]
}

const KEPT_PER_GROUP = 32

/** `onOld`: a plan has been followed by so many that it is of no use to anybody. `isNeeded`: not this one, whatever its number. */
export function createPlans(
  onNew: (plan: Statement<Plan>) => void,
  onOld: (plan: Statement<Plan>) => void = () => undefined,
  isNeeded: (plan: Statement<Plan>) => boolean = () => false,
): Plans {
  const byId = new Map<Digest, Statement<Plan>>()
  const byGroup = new Map<string, Statement<Plan>[]>()
  return {
    get: id => byId.get(id),
    add(plan) {
      if (byId.has(plan.id)) return
      byId.set(plan.id, plan)
      const list = [...(byGroup.get(plan.body.group) ?? []), plan].sort((a, b) => b.body.generation - a.body.generation)
      const old = list.slice(KEPT_PER_GROUP).filter(each => !isNeeded(each))
      byGroup.set(
        plan.body.group,
        list.filter(each => !old.includes(each)),
      )
      for (const each of old) {
        byId.delete(each.id)
        onOld(each)
      }
      if (byId.has(plan.id)) onNew(plan)
    },
    of: group => byGroup.get(group) ?? [],
    newest: () =>
      [...byGroup.values()].flatMap(list =>
        list.filter(({ body }, at) => list.findIndex(other => other.body.layer === body.layer) === at),
      ),
  }
}

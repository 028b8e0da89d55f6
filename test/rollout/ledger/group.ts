import type { NodeId, Plan, Statement } from '../../../protocol/index.ts'
import { apply, genesis, isRefusal, type LedgerAction, type LedgerValue } from '../../../rollout/index.ts'
import { image, NODES, NOW, plan } from './fixtures.ts'

type Unstamped<T> = T extends unknown ? Omit<T, 'now'> : never

/** One group's ledger, driven through the real reducer. The roster is the first three nodes unless a plan names another. */
export function group() {
  const plans = new Map<string, Statement<Plan>>()
  const self = {
    value: genesis('web', NODES.slice(0, 3)) as LedgerValue,
    plans,
    plan: () => plans.get(self.value.plan ?? '')!,
    attempt: (action: Unstamped<LedgerAction>) =>
      apply(
        self.value,
        { ...action, now: NOW } as LedgerAction,
        action.type === 'start' ? action.plan.body : self.plan()?.body,
      ),
    act(action: Unstamped<LedgerAction>) {
      const result = self.attempt(action)
      if (isRefusal(result)) throw new Error(result.reason)
      self.value = result
      return self
    },
    /** Starts a plan that selects every host. `select: undefined` makes it a plan of fleetd 0.1. */
    start(version: string, rest: Partial<Plan> = {}) {
      const { layer = 'app' } = rest
      const next = plan({
        ...{ generation: self.value.generation + 1, image: image(version), version, maxUnavailable: 1 },
        ...{ previous: self.value.targets[layer] ?? null, roster: NODES.slice(0, 3), select: [], ...rest },
      })
      plans.set(next.id, next)
      return self.act({ type: 'start', plan: next })
    },
    step(node: NodeId, outcome: 'ok' | 'rolledback' = 'ok', seat?: NodeId) {
      self.act({ type: 'grant', node, seat, zone: 'z', unavailable: [] })
      return self.act({ type: 'release', node, token: self.value.nextToken - 1, outcome, reason: 'the check failed' })
    },
    order: (type: 'pause' | 'resume' | 'abort' | 'undo') => self.act({ type, reason: `${type} was ordered` }),
    /** Takes every roster member through its step, forward or back. */
    finish() {
      for (const node of self.plan().body.roster)
        if (!isRefusal(self.attempt({ type: 'grant', node, zone: 'z', unavailable: [] }))) self.step(node)
      return self
    },
    roll: (version: string, rest: Partial<Plan> = {}) => self.start(version, rest).finish(),
  }
  return self
}

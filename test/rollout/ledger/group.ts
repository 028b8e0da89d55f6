import type { NodeId, Plan } from '../../../protocol/index.ts'
import { appState, isRefusal, type LedgerAction } from '../../../rollout/index.ts'
import type { ActionOf } from '../../../rollout/ledger/state/value.ts'
import { image, knownPlans, NODES, NOW, plan } from './fixtures.ts'
import { attempt, FORMAT, type Format, ledgerWith } from './formats.ts'

type Unstamped<T> = T extends unknown ? Omit<T, 'now'> : never

export type Group = ReturnType<typeof group>

export const grant = (node: NodeId, rest: Partial<ActionOf<'grant'>> = {}): ActionOf<'grant'> => ({
  type: 'grant',
  node,
  zone: 'z',
  unavailable: [],
  now: NOW,
  ...rest,
})

/** Returns the plan fields that place one replica on each of the given hosts. */
export const placedOn = (...hosts: NodeId[]): Partial<Plan> => ({
  roster: hosts,
  assignment: hosts,
  placement: { replicas: hosts.length, tags: [], hosts: [], failover: 60_000 },
})

/** Creates a test driver that runs a group's ledger through the real reducer. Rosters default to three nodes. */
export function group(format: Format = FORMAT) {
  const self = {
    value: ledgerWith({}, format),
    plan: () => knownPlans(self.value.plan!)!,
    app: (layer = 'app') => appState(self.value, layer, knownPlans),
    attempt: (action: Unstamped<LedgerAction>) => attempt(self.value, { ...action, now: NOW } as LedgerAction),
    act(action: Unstamped<LedgerAction>) {
      const result = self.attempt(action)
      if (isRefusal(result)) throw new Error(result.reason)
      self.value = result
      return self
    },
    /** Drafts the next plan, which selects every host. Pass `select: undefined` for a fleetd 0.1 plan. */
    draft: (version: string, rest: Partial<Plan> = {}) =>
      plan({
        generation: self.value.generation + 1,
        image: image(version),
        version,
        maxUnavailable: 1,
        previous: self.app(rest.layer).target?.image ?? null,
        roster: NODES.slice(0, 3),
        select: [],
        ...rest,
      }),
    start: (version: string, rest: Partial<Plan> = {}) => self.act({ type: 'start', plan: self.draft(version, rest) }),
    step(node: NodeId, outcome: 'ok' | 'rolledback' = 'ok', seat?: NodeId) {
      self.act({ type: 'grant', node, seat, zone: 'z', unavailable: [] })
      return self.act({ type: 'release', node, token: self.value.nextToken - 1, outcome, reason: 'the check failed' })
    },
    release(node: NodeId, app?: string, outcome: 'ok' | 'rolledback' = 'ok') {
      const { token } = self.value.permits.find(permit => permit.node === node && permit.app === app)!
      return self.act({ type: 'release', node, token, outcome, reason: 'the check failed' })
    },
    order: (type: 'pause' | 'resume' | 'abort' | 'undo') => self.act({ type, reason: `${type} was ordered` }),
    /** Completes the rollout or rollback by granting and releasing a permit for each eligible roster member. */
    finish() {
      for (const node of self.plan().body.roster)
        if (!isRefusal(self.attempt({ type: 'grant', node, zone: 'z', unavailable: [] }))) self.step(node)
      return self
    },
    roll: (version: string, rest: Partial<Plan> = {}) => self.start(version, rest).finish(),
  }
  return self
}

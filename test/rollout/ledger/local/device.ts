import { expect } from 'vitest'
import type { Plan, Statement } from '../../../../protocol/index.ts'
import {
  applyLocally,
  appState,
  decodeLocal,
  emptyLocalState,
  encodeLocal,
  followedLedgers,
  isRefusal,
  type LedgerAction,
  type LedgerValue,
  localKeyOf,
  localLedgerOf,
  phaseOfPlan,
  plansToDismiss,
  type ReconcileInput,
  type ReconcileStep,
  reconcileSteps,
  refusalOf,
  settled,
  withLocalLedger,
} from '../../../../rollout/index.ts'
import { image, knownPlans, later, NODES, plan } from '../fixtures.ts'
import { attempt, ledgerWith } from '../formats.ts'
import { invariants } from '../invariants.ts'

export const [DEVICE, VOTER] = NODES

/** Simulates an intermittently connected device with local ledgers, together with its group's ledger. */
export function deviceAndGroup(initial: LedgerValue = ledgerWith()) {
  const plans: Statement<Plan>[] = []
  const device = {
    state: emptyLocalState('web', DEVICE),
    heard: undefined as LedgerValue | undefined,
    seen: [] as Statement<Plan>[],
    began: [] as Plan[],
    tokens: [] as number[],
    isIntermittent: true,
  }
  let group = initial
  let time = 0

  const app = (layer = 'app') => appState(group, layer, knownPlans)
  const own = (layer = 'app') => localLedgerOf(device.state, layer).value
  const act = (action: LedgerAction): boolean => {
    const result = attempt(group, action)
    if (!isRefusal(result)) group = result
    return !isRefusal(result)
  }
  const store = state => {
    const open = bytes => [...plans, ...device.seen].find(each => Buffer.compare(each.bytes, bytes) === 0)!
    device.state = decodeLocal(encodeLocal(state), open)
  }
  const locally = (layer: string, action: LedgerAction): boolean => {
    const result = applyLocally(localLedgerOf(device.state, layer), action, DEVICE)
    if (isRefusal(result)) return false
    store(withLocalLedger(device.state, result))
    expect(invariants(own(layer))).toEqual([])
    return true
  }
  const input = (hasQuorum: boolean): ReconcileInput => ({
    node: DEVICE,
    state: device.state,
    group: device.heard,
    hasQuorum,
    now: later(time),
    isIntermittent: device.isIntermittent,
    // The device has no tags.
    matches: select => select.length === 0,
    plans: device.seen.toSorted((a, b) => b.body.generation - a.body.generation),
  })
  const perform = (step: ReconcileStep): boolean => {
    const now = later(time)
    switch (step.type) {
      case 'begin':
        expect(now).toBeLessThanOrEqual(step.plan.body.notAfter)
        device.began.push(step.plan.body)
        return locally(step.plan.body.layer, { type: 'start', plan: step.plan, now })
      case 'apply-order':
        return locally(step.layer, { type: step.action, reason: step.reason, now })
      case 'announce':
        return act({ type: 'start', plan: step.plan, now })
      case 'report':
        return act({ ...step.action, now })
    }
  }
  /** Runs one reconciliation pass on the device, and returns whether any step succeeded. */
  const reconcile = (hasQuorum: boolean): boolean => {
    store({ ...device.state, dismissed: plansToDismiss(input(hasQuorum)) ?? device.state.dismissed })
    return reconcileSteps(input(hasQuorum)).map(perform).includes(true)
  }
  return {
    device,
    app,
    own,
    act,
    reconcile,
    began: () => device.began.map(({ generation }) => generation),
    followed: () => followedLedgers(input(false)).map(({ plan }) => plan!.body.layer),
    keyOf: (layer: string) => localKeyOf(input(false), layer),
    pass(ms: number): void {
      time += ms
    },
    order(type: 'pause' | 'resume' | 'abort' | 'undo', layer = 'app'): boolean {
      const { generation, wave } = app(layer)
      return act({ type, reason: 'an operator', meant: { generation, wave }, now: later(time) })
    },
    /** Signs a plan, and returns whether the group's ledger has accepted it. */
    start(local: boolean, version: string, layer = 'app', changes: Partial<Plan> = {}): boolean {
      const next = plan({
        generation: group.generation + 1,
        image: image(version),
        layer,
        roster: [DEVICE, VOTER],
        ...(local ? { coordination: 'local', strategy: 'at-once' } : {}),
        force: true,
        maxFailed: 5,
        notAfter: later(time + 1_000),
        previous: settled(app(layer)).target?.image ?? null,
        ...changes,
      })
      plans.push(next)
      return act({ type: 'start', plan: next, now: later(time) })
    },
    receivePlans(): void {
      device.seen = [...plans]
    },
    /** Simulates a restart while offline, which loses the device's cached copy of the group's ledger. */
    restartOffline(): void {
      device.heard = undefined
      reconcile(false)
    },
    /** Imports the plan at `index`, which may be outdated, while the device cannot reach any voter. */
    importPlan(index: number): void {
      const one = plans[index % Math.max(1, plans.length)]
      if (one === undefined || refusalOf(one, input(false)) !== undefined) return
      const { layer, generation } = one.body
      const known = [
        ...(device.heard === undefined ? [] : appState(device.heard, layer).history),
        ...device.seen.map(({ id, body }) => ({ ...body, plan: id })).filter(each => each.layer === layer),
      ]
      for (const newer of known.filter(each => each.generation > generation))
        expect(['reversing', 'rolled-back']).toContain(device.heard && phaseOfPlan(device.heard, newer.plan))
      expect(perform({ type: 'begin', plan: one })).toBe(true)
    },
    replace(isHealthy: boolean | 'cut-off', layer = 'app'): void {
      const { phase } = own(layer)
      if (phase !== 'rolling' && phase !== 'reversing') return
      const common = { node: DEVICE, now: later(time) }
      const unavailable = [{ node: VOTER, zone: 'z' }]
      if (!locally(layer, { type: 'grant', ...common, app: layer, zone: 'z', unavailable })) return
      const { token } = own(layer).permits[0]!
      device.tokens.push(token)
      const outcome = isHealthy || phase === 'reversing' ? 'ok' : 'rolledback'
      const isCutOff = isHealthy === 'cut-off' && phase === 'rolling'
      const result = isCutOff ? { outcome: 'skipped', inconclusive: true } : { outcome }
      expect(locally(layer, { type: 'release', ...common, token, ...result, reason: 'http 500' })).toBe(true)
    },
    failWhileCutOff: (): boolean =>
      locally('app', {
        type: 'unwell',
        node: DEVICE,
        generation: own().generation,
        reason: 'http 500',
        now: later(time),
        inconclusive: true,
      }),
    /** Reconnects the device to the voters, and reconciles until nothing changes. */
    connect(): void {
      for (let rounds = 0; ; rounds++) {
        device.heard = group
        if (!reconcile(true)) return
        expect(rounds).toBeLessThan(10)
      }
    },
  }
}

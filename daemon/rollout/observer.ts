import type { Digest } from '../../protocol/index.ts'
import {
  appsOf,
  createPresence,
  describePhase,
  isHostPermit,
  isLocalToken,
  isOver,
  isPlaced,
  type LedgerValue,
  type Permit,
  placementAfter,
  plansIn,
  rolloutsIn,
  selectorsOf,
  vacantRosterId,
} from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { EffectiveLedger, Ledger } from '../ledger/index.ts'
import { phaseChanged, planAccepted } from '../ledger/plans/audit-entries.ts'
import { compileSelectors, isCompiled, labelsOf } from './host-labels.ts'
import type { HostLock } from './host-lock.ts'
import type { ObservedLedger, ObservedLedgers } from './layer/init.ts'
import type { LayerSet } from './layer/layer-set.ts'
import type { Drains } from './maintenance/drains.ts'
import type { RequirementsCache } from './placement/requirements.ts'
import { createVoterDuties } from './voter-duties.ts'

const PROPOSE_TIMEOUT_MS = 5_000

/**
 * Subscribes to the ledger, and passes each value to the layers, the drain manager, this node's voter duties and the
 * audit log.
 */
export interface LedgerObserver {
  observe(value: LedgerValue): void
  tagsChanged(): void
  stop(): void
}

export interface LedgerObserverInit {
  readonly ledger: Ledger
  readonly layers: LayerSet
  readonly drains: Pick<Drains, 'observe' | 'report'>
  readonly hostLock: Pick<HostLock, 'reason'>
  readonly hostName: string
  readonly requirements: RequirementsCache
  /** Maps each plan to its last phase in the audit log, so that the phase is not recorded again after a restart. */
  readonly audited: ReadonlyMap<string, string>
}

export function createLedgerObserver(node: NodeContext, init: LedgerObserverInit): LedgerObserver {
  const { network, directory: members, audit, now, log } = node
  const { ledger, layers, drains, hostLock } = init
  const { host, plans } = ledger
  const presence = createPresence(members)
  const duties = createVoterDuties(node, ledger, init.requirements)
  const requestedPlans = new Set<Digest>()
  let audited = init.audited
  let last: { readonly value: LedgerValue; readonly plan: Digest | undefined } | undefined

  function observe(value: LedgerValue): void {
    requestMissingPlans(value)
    duties.observe(value)
    if (value.group !== node.labels().group) return
    updateLayers()
    drains.observe(value)
    releaseOrphanedPermits(value)
    const plan = value.plan === null ? undefined : plans.get(value.plan)?.id
    if (value !== last?.value || plan !== last.plan) host.reconcile()
    last = { value, plan }
  }

  function observeLocal(): void {
    updateLayers()
    for (const [layer, local] of host.local()) {
      duties.observeLocal(layer, local)
      releaseOrphanedPermits(local.value)
    }
    host.reconcile()
  }

  /**
   * Asks peers again for plans that the ledger names but this node lacks. This node may have rejected such a plan under
   * the current policy, or dropped it as too old.
   */
  function requestMissingPlans(value: LedgerValue): void {
    const missing = plansIn(value).filter(plan => plans.get(plan) === undefined && !requestedPlans.has(plan))
    for (const plan of missing) requestedPlans.add(plan)
    if (missing.length > 0) members.members()?.retryRejected()
  }

  function updateLayers(): void {
    const value = ledger.known(node.labels().group)
    const group = value && inGroup({ value, plans: plans.get })
    const local = host.local()
    const ledgers: ObservedLedgers = {
      all: [...(group === undefined ? [] : [group]), ...local.values()],
      of: layer => local.get(layer) ?? group ?? local.get(host.localKeyOf(layer) ?? layer),
    }
    auditProgress(ledgers, group !== undefined)
    layers.observe(ledgers)
  }

  function inGroup(effective: EffectiveLedger): ObservedLedger {
    const selectors = appsOf(effective.value, effective.plans).flatMap(selectorsOf)
    if (!selectors.every(isCompiled))
      compileSelectors(selectors).then(updateLayers, error =>
        log.error({ err: error }, "failed to compile the tag selectors of the group's apps"),
      )
    const labels = labelsOf({ name: init.hostName, tags: node.labels().tags })
    return {
      ...effective,
      host: labels,
      standIn(app, plan) {
        const selected =
          plan.select !== undefined &&
          labels.matches(plan.select) === true &&
          [app, placementAfter(app, plan)].every(each => isPlaced(each, network.self, labels))
        return vacantRosterId(
          app,
          plan,
          { node: network.self, selected },
          presence(plan, { monotonic: performance.now(), steady: now() }),
        )
      },
    }
  }

  /**
   * Writes new plans and phase changes to the audit log. If several rollouts ended before this host saw them, only the
   * newest is recorded.
   */
  function auditProgress({ all, of }: ObservedLedgers, isComplete: boolean): void {
    const seen = new Map<string, string>(isComplete ? [] : audited)
    const rollouts = all.flatMap(each => rolloutsIn(each.value, each.plans).filter(({ layer }) => of(layer) === each))
    for (const app of rollouts) {
      const { value, plans } = of(app.layer)!
      const plan = plans(app.plan!)
      if (plan === undefined || (isOver(app.phase) && plan.id !== value.plan && !audited.has(plan.id))) continue
      if (!audited.has(plan.id)) planAccepted(audit.note, plan)
      if (audited.get(plan.id) !== app.phase)
        phaseChanged(
          audit.note,
          app,
          describePhase(app, plan.body, id => members.find(id)?.name ?? id),
        )
      seen.set(plan.id, app.phase)
    }
    if (seen.size > 0) audited = seen
  }

  /**
   * Releases permits that no layer is using because they were granted too late or just before a daemon restart. Skips
   * drain and reboot permits, which those operations release themselves.
   */
  function releaseOrphanedPermits({ permits }: LedgerValue): void {
    for (const permit of permits) if (permit.node === network.self && !isHostPermit(permit)) releaseIfOrphaned(permit)
  }

  function releaseIfOrphaned(permit: Permit): void {
    const { token, app } = permit
    const owners = layers.all.filter(({ name }) => name === (app ?? name))
    if (!owners.every(layer => layer.idle())) return
    // A layer that follows its local ledger must not wait for the voters, so the permit is released without it.
    const isAbandoned = app !== undefined && !isLocalToken(token) && host.local().has(app)
    if (owners[0] !== undefined && !isAbandoned) return owners[0].releaseOrphaned(permit)
    // No layer owns the permit: it was abandoned, its layer was removed from the configuration, or the host has none.
    if (app === undefined && hostLock.reason() !== undefined) return
    const reason = 'this host has no layer that needs the permit'
    host
      .of()
      .propose(
        { type: 'release', node: network.self, token, outcome: 'skipped', reason, now: wallClock() },
        timeLimit(PROPOSE_TIMEOUT_MS),
      )
      .catch(error => log.debug({ err: error }, 'failed to release an unused permit; will retry'))
  }

  ledger.subscribe(observe)
  host.subscribe(observeLocal)
  return {
    observe,
    tagsChanged: observeLocal,
    stop: duties.stop,
  }
}

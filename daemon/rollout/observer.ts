import type { Digest, NodeId, Plan, Statement } from '../../protocol/index.ts'
import { generationsOf, isHostPermit, type LedgerValue, skippable, vacantSeat } from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import { phaseChanged, planAccepted } from '../ledger/audit-entries.ts'
import type { EffectiveLedger, Ledger } from '../ledger/index.ts'
import { createPresence } from './absences.ts'
import type { HostLock } from './host-lock.ts'
import type { ObservedLedger } from './layer/init.ts'
import type { LayerSet } from './layer/layer-set.ts'
import { createPlanSelection } from './layer/plan-selection.ts'
import type { Drains } from './maintenance/drains.ts'
import { createRolloutTimers, type RolloutTimers } from './rollout-timers.ts'

const PROPOSE_TIMEOUT_MS = 5_000
/** How many skipped hosts a log entry names. */
const MAX_NAMED = 20

/** Subscribes to the ledger, and passes its values to the layers, the drain, the rollout timers and the audit log. */
export interface LedgerObserver {
  observe(value: LedgerValue): void
  stop(): void
}

export interface LedgerObserverInit {
  readonly ledger: Ledger
  readonly layers: LayerSet
  readonly drains: Pick<Drains, 'observe' | 'report'>
  readonly hostLock: Pick<HostLock, 'reason'>
  /** The last plan and phase in the audit log, so that a restart does not record them again. */
  readonly audited: { readonly plan: string | undefined; readonly phase: string | undefined }
}

export function createLedgerObserver(node: NodeContext, init: LedgerObserverInit): LedgerObserver {
  const { network, directory: members, audit, now, latest, random, log } = node
  const { ledger, layers, drains, hostLock } = init
  const { host, plans } = ledger
  const groupTimers = new Map<string, RolloutTimers>()
  const localTimers = createRolloutTimers({
    groups: {
      // If the group's ledger has taken over, `host.propose` would send it an action that is meant for the local one.
      propose: async (_group, action, signal) =>
        host.local() === undefined
          ? { type: 'no-quorum', reason: "this host follows its group's ledger" }
          : host.propose(action, signal),
    },
    ...{ members, now: latest, random, log },
  })
  const plansFor = createPlanSelection(plans, updateLayers)
  const presence = createPresence(members, now)
  /** The groups for which a `skip` is being proposed. */
  const skipping = new Set<string>()
  const requestedPlans = new Set<Digest>()
  let audited = init.audited
  let last: { readonly value: LedgerValue; readonly plan: Digest | undefined } | undefined

  function observe(value: LedgerValue): void {
    requestMissingPlans(value)
    const plan = value.plan === null ? undefined : plans.get(value.plan)
    if (plan !== undefined && value.voters.includes(network.self)) skipAbsent(value, plan.body)
    runTimers(value, plan)
    if (value.group !== node.labels().group) return
    updateLayers()
    drains.observe(value)
    releaseOrphanedPermit(value)
    if (value !== last?.value || plan?.id !== last.plan) host.reconcile()
    last = { value, plan: plan?.id }
  }

  /** Voters end soaks and pause stalled rollouts. Those of fleetd 0.1 do so only for their own group, so members help. */
  function runTimers(value: LedgerValue, plan: Statement<Plan> | undefined): void {
    const { group, voters } = value
    const isOld = (voter: NodeId): boolean => members.find(voter)?.features.includes('signed-orders') === false
    const runs = voters.includes(network.self) || (group === node.labels().group && voters.some(isOld))
    if (runs && !groupTimers.has(group))
      groupTimers.set(group, createRolloutTimers({ groups: ledger, members, now: wallClock, random, log }))
    groupTimers.get(group)?.observe(value, runs ? plan : undefined)
  }

  function observeLocal(): void {
    updateLayers()
    const local = host.local()
    if (local === undefined) return
    localTimers.observe(local.value, local.plan)
    releaseOrphanedPermit(local.value)
    host.reconcile()
  }

  /** This node may have refused a plan because the current policy would not let it start, or dropped it as too old. */
  function requestMissingPlans(value: LedgerValue): void {
    const missing = generationsOf(value).filter(
      ({ plan }) => plans.get(plan) === undefined && !requestedPlans.has(plan),
    )
    for (const { plan } of missing) requestedPlans.add(plan)
    if (missing.length > 0) members.members()?.retryRejected()
  }

  /** The ledger's value is repeated every few seconds during a rollout, so this needs no timer. */
  function skipAbsent(value: LedgerValue, plan: Plan): void {
    const { group, generation } = value
    const nodes = skippable(value, plan).filter(presence(plan).isGone)
    if (nodes.length === 0 || skipping.has(group)) return
    skipping.add(group)
    ledger
      .propose(group, { type: 'skip', nodes, generation, now: wallClock() }, timeLimit(PROPOSE_TIMEOUT_MS))
      .then(({ type }) => {
        const names = nodes.slice(0, MAX_NAMED).map(id => members.find(id)?.name ?? id)
        if (type === 'committed')
          log.info(
            { group, generation, nodes: names },
            `generation ${generation} no longer waits for hosts that are gone`,
          )
      })
      .catch(error => log.debug({ group, err: error }, 'failed to skip hosts that are gone; will retry'))
      .finally(() => skipping.delete(group))
  }

  function updateLayers(): void {
    const effective = host.effective()
    if (effective === undefined) return
    auditProgress(effective)
    // A local ledger has missed the group's other plans, so its targets may be outdated.
    layers.observe(host.local() === undefined ? inGroup(effective) : effective)
  }

  function inGroup({ value, plan }: EffectiveLedger): ObservedLedger {
    const known = plansFor(node.labels().tags)
    const self = { node: network.self, selected: plan !== undefined && known(plan.id)?.selects === true }
    return { value, plan, plans: known, standsIn: plan && vacantSeat(value, plan.body, self, presence(plan.body)) }
  }

  function auditProgress({ value, plan }: EffectiveLedger): void {
    if (plan === undefined) return
    if (audited.plan !== plan.id) planAccepted(audit.note, plan)
    const phase = `${value.generation} ${value.phase}`
    if (audited.phase !== phase) phaseChanged(audit.note, value)
    audited = { plan: plan.id, phase }
  }

  /**
   * Releases a permit that was granted just before the daemon was killed, for a generation that has since ended. Drain
   * and reboot permits are left to their owners.
   */
  function releaseOrphanedPermit(value: LedgerValue): void {
    const permit = value.permits.find(held => held.node === network.self && !isHostPermit(held))
    if (permit === undefined || !layers.all.every(layer => layer.idle())) return
    if (layers.all[0] !== undefined) return layers.all[0].releaseOrphaned(permit)
    // The host's layers were removed from its configuration, or it never had any.
    if (hostLock.reason() !== undefined) return
    const { token } = permit
    const reason = 'this host has no layers'
    host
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
    stop() {
      for (const timers of groupTimers.values()) timers.stop()
      localTimers.stop()
    },
  }
}

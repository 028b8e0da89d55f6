import type { Digest } from '../../protocol/index.ts'
import { isHostPermit, type LedgerValue } from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import { phaseChanged, planAccepted } from '../ledger/audit-entries.ts'
import type { EffectiveLedger, Ledger } from '../ledger/index.ts'
import type { Drains } from './drains.ts'
import type { HostLock } from './host-lock.ts'
import type { LayerSet } from './layer-set.ts'
import { createRolloutTimers } from './rollout-timers.ts'

const RELEASE_TIMEOUT_MS = 5_000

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
  const groupTimers = createRolloutTimers({ groups: ledger, members, now, random, log })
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
  const requestedPlans = new Set<Digest>()
  let audited = init.audited
  let last: { readonly value: LedgerValue; readonly plan: Digest | undefined } | undefined

  function observe(value: LedgerValue): void {
    requestMissingPlan(value)
    if (value.group !== node.labels().group) return
    const plan = value.plan === null ? undefined : plans.get(value.plan)
    updateLayers()
    drains.observe(value)
    groupTimers.observe(value, plan)
    releaseOrphanedPermit(value)
    if (value !== last?.value || plan?.id !== last.plan) host.reconcile()
    last = { value, plan: plan?.id }
  }

  function observeLocal(): void {
    updateLayers()
    const local = host.local()
    if (local === undefined) return
    localTimers.observe(local.value, local.plan)
    releaseOrphanedPermit(local.value)
    host.reconcile()
  }

  /** This node may have refused the plan earlier, because the current policy would not let it start. */
  function requestMissingPlan({ plan }: LedgerValue): void {
    if (plan === null || requestedPlans.has(plan) || plans.get(plan) !== undefined) return
    requestedPlans.add(plan)
    members.members()?.retryRejected()
  }

  function updateLayers(): void {
    const effective = host.effective()
    if (effective === undefined) return
    auditProgress(effective)
    layers.observe(effective)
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
        { type: 'release', node: network.self, token, outcome: 'skipped', reason, now: now() },
        timeLimit(RELEASE_TIMEOUT_MS),
      )
      .catch(error => log.debug({ err: error }, 'failed to release an unused permit; will retry'))
  }

  ledger.subscribe(observe)
  host.subscribe(observeLocal)
  return {
    observe,
    stop() {
      groupTimers.stop()
      localTimers.stop()
    },
  }
}

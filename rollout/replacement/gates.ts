import { type Digest, type Millis, type NodeId, type Plan, type Statement, windowsAt } from '../../protocol/index.ts'
import { disrupts } from '../ledger/apps/budget.ts'
import { awaitsPreDeploy } from '../ledger/apps/runs.ts'
import { zoneIn } from '../ledger/rules/budget.ts'
import { activePhase, isForward, stageEnd, stagesOf } from '../ledger/rules/stages.ts'
import { hasBit } from '../ledger/state/bits.ts'
import { describePhase, describeWait } from '../ledger/state/reasons.ts'
import { rosterIdOf } from '../ledger/state/roster-id.ts'
import type { AppState, PermitKind } from '../ledger/state/value.ts'
import type { Consent } from './types.ts'

// The conditions that a node waits for before it requests a permit, based on the last known ledger value.

/** A node is far back in the queue for permits if at least this many permits must be released before its turn. */
export const FAR = 8

export interface Gate {
  readonly reason: string
  /** When a closed maintenance window opens. */
  readonly opens: Millis | null
}

export const gate = (reason: string): Gate => ({ reason, opens: null })

/** Whether operators have consented to this plan, or the group needs no consent. */
export const hasConsent = (consent: Consent | null, plan: Digest, now: Millis): boolean =>
  consent === null || (now < consent.until && (consent.plan === null || consent.plan === plan))

interface Layer {
  readonly current: Digest | null
  readonly runsWithoutImage?: boolean
}

/** Whether an install would disrupt nothing. */
const runsNothing = ({ current, runsWithoutImage }: Layer): boolean => current === null && runsWithoutImage !== true

export function consentGate(
  situation: Layer & { readonly consent: Consent | null; readonly now: Millis },
  { id }: Statement<Plan>,
  mayMigrate = false,
): Gate | undefined {
  const { consent, now } = situation
  // A first install needs no operator's consent, unless it may run a pre-deploy migration, which affects other hosts.
  if (consent === null || (runsNothing(situation) && !mayMigrate) || hasConsent(consent, id, now)) return undefined
  return gate(`the host's group is protected: waiting for an operator's consent (${consent.ask})`)
}

export function windowGate({ windows }: Plan, now: Millis): Gate | undefined {
  const window = windowsAt(windows, now)
  if (window.open) return undefined
  const { opens } = window
  if (opens === null) return gate("the plan's maintenance window never opens")
  return { reason: `waiting for the maintenance window that opens on ${new Date(opens).toISOString()}`, opens }
}

export const stackGate = ({ waitsFor }: AppState): Gate | undefined => waitsFor && gate(describeWait(waitsFor))

export const PRE_DEPLOY_GATE = gate('waiting for the pre-deploy command')

/**
 * Makes a node wait for the pre-deploy command. This gate is checked last, so that the command runs only once a host is
 * otherwise ready to update.
 */
export const preDeployGate = (app: AppState, plan: Plan): Gate | undefined =>
  isForward(activePhase(app)) && awaitsPreDeploy(app, plan) ? PRE_DEPLOY_GATE : undefined

/**
 * Makes a node wait while the rollout soaks between stages, and until the node's own stage (canary or wave) begins. A
 * node that fails its health checks waits only for the soak.
 */
export function stageGate(app: AppState, plan: Plan, index: number, failing: boolean): Gate | undefined {
  if (app.phase === 'soaking')
    return gate(`${describePhase(app, plan)}, until ${new Date(app.soakUntil).toISOString()}`)
  if (activePhase(app) === 'soaking') return gate('waiting for the updated hosts to stay healthy')
  if (failing || index < stageEnd(app, plan)) return undefined
  if (plan.canary > 0)
    return gate(`waiting for ${plan.canary === 1 ? 'the canary' : `${plan.canary} canaries`} to be healthy`)
  const own = stagesOf(plan).findIndex(end => index < end)
  return gate(`this node is in wave ${own + 1} of ${plan.waves.length}; wave ${app.wave + 1} is in progress`)
}

/** Returns why no permit is available for this node, or undefined if one is. `plan` is the app's current plan. */
export function noPermitFree(
  app: AppState,
  plan: Plan | undefined,
  { node, rosterId }: { readonly node: NodeId; readonly rosterId: NodeId },
  budget: number,
): string | undefined {
  const zones = plan?.zones ?? null
  // A permit granted just before the daemon was killed still belongs to this node, and a new request returns that
  // permit.
  const own = app.permits.find(permit => permit.node === node)
  if (own?.kind === 'reboot') return `waiting for the host to reboot (it holds reboot permit ${own.token})`
  if (own?.kind === 'drain')
    return `the host is drained (it holds permit ${own.token}); its update will continue once it is undrained`
  if (own !== undefined) return undefined
  const permits = app.permits.filter(permit => disrupts(app, permit))
  if (permits.length >= budget) return `other hosts are using the whole disruption budget of ${budget}`
  if (zones === null) return undefined
  const zone = zoneIn(plan, rosterId)
  const beside = permits.filter(permit => (zoneIn(plan, permit.node) ?? permit.zone) === zone).length
  return beside < zones.cap
    ? undefined
    : `other hosts are using the whole disruption budget of zone ${zone} (at most ${zones.cap} down at once)`
}

/**
 * Returns a node's position in the permit queue, not counting nodes whose zone is at its permit limit. Counting stops
 * once `FAR` permits would have to be released before the node's turn.
 */
export function queuePosition(
  app: AppState,
  plan: Plan,
  rosterId: NodeId,
  kind: PermitKind,
): { before: number; behind: number } {
  const { zones } = plan
  const held = new Set(app.permits.map(rosterIdOf))
  const room = zones?.names.map(
    name => zones.cap - app.permits.filter(permit => (zoneIn(plan, permit.node) ?? permit.zone) === name).length,
  )
  const free = Math.max(1, plan.maxUnavailable - app.permits.length)
  let before = 0
  for (const [index, other] of plan.roster.entries()) {
    if (other === rosterId || before + 1 - free >= FAR) break
    const ok = hasBit(app.ok, index)
    const pending = kind === 'revert' ? ok : !ok && !hasBit(app.failed, index) && !hasBit(app.writtenOff, index)
    if (!pending || held.has(other)) continue
    const zone = zones?.of[index]
    if (room !== undefined && zone !== undefined) {
      if (room[zone]! <= 0) continue
      room[zone]! -= 1
    }
    before += 1
  }
  return { before, behind: Math.max(0, before + 1 - free) }
}

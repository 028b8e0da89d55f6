import { type Digest, type Millis, type NodeId, type Plan, type Statement, windowsAt } from '../../protocol/index.ts'
import { hasBit } from '../ledger/bits.ts'
import { MAX_PERMITS, zoneIn } from '../ledger/budget.ts'
import { seatOf } from '../ledger/seat.ts'
import { activePhase, isBehind, stageEnd, stagesOf } from '../ledger/stages.ts'
import type { LedgerValue, PermitKind } from '../ledger/value.ts'
import type { Consent, Mark } from './types.ts'
import { nextOnUpgradePath } from './upgrade-path.ts'

/** A node this many places beyond the free permits counts as far back in the queue. */
export const FAR = 8

/** The image that the ledger wants on this layer, and whether the node may request a permit now. */
export interface ReplacementTarget {
  readonly plan: Digest
  readonly image: Digest
  readonly version: string
  /** The image is a barrier on the path to the plan's image. */
  readonly passing: boolean
  readonly kind: PermitKind
  /** From the plan, in milliseconds. */
  readonly minHealthy: number
  readonly deadline: number
  /** The last known ledger value would allow a permit. */
  readonly open: boolean
  /**
   * Nodes request permits in roster order, to avoid contention. `before` counts the nodes ahead of this one, and
   * `behind` how many more permits must be freed before it gets one.
   */
  readonly before: number
  readonly behind: number
  /** When a closed maintenance window opens, if that is all the node is waiting for. */
  readonly opens: Millis | null
  /** Why the node is waiting, for display. */
  readonly waitingFor: string
}

export type Move =
  | { readonly type: 'nothing'; readonly reason: string }
  | { readonly type: 'already' }
  | { readonly type: 'install'; readonly image: Digest }
  | { readonly type: 'replace'; readonly wanted: ReplacementTarget }

interface Gate {
  readonly reason: string
  readonly opens: Millis | null
}

export interface TargetInput {
  readonly now: Millis
  readonly node: NodeId
  /** The node's roster entry: itself, or the host that it was launched to replace. */
  readonly seat: NodeId
  readonly layer: string
  readonly current: Digest | null
  readonly value: LedgerValue
  readonly plan: Statement<Plan> | undefined
  readonly mark: Mark | null
  readonly consent: Consent | null
}

/** Whether operators have consented to this plan, or the group needs no consent. */
export const hasConsent = (consent: Consent | null, plan: Digest, now: Millis): boolean =>
  consent === null || (now < consent.until && (consent.plan === null || consent.plan === plan))

const nothing = (reason: string): Move => ({ type: 'nothing', reason })

/**
 * Decides what this node should do, given the last known ledger value. `fleetctl rollout explain` prints its reasons.
 */
export function nextMove(situation: TargetInput): Move {
  const { now, node, seat, layer, current, value, plan, mark, consent } = situation
  if (value.phase === 'idle' || value.plan === null) return nothing('this group has had no rollout yet')
  if (plan === undefined || plan.id !== value.plan)
    return nothing(`plan ${value.generation} has not reached this node yet`)
  const index = plan.body.roster.indexOf(seat)
  const between = value.phase === 'done' || value.phase === 'rolled-back'
  const goes = plan.body.layer === layer && isBehind(value, plan.body, index)
  if (between && !goes && mark?.due === true && current !== null && !value.fenced.includes(node))
    return renewal(plan, current, mark)
  if (plan.body.layer !== layer) {
    // A host that joined after this layer's last rollout, or was built from another layer's image, installs the target.
    const target = value.targets[layer]
    if (current === null && target !== undefined && !value.fenced.includes(node))
      return { type: 'install', image: target }
    return nothing(`plan ${value.generation} is for layer ${plan.body.layer}`)
  }
  if (value.fenced.includes(node)) return nothing('the node was written off; it must rejoin as a new node')
  const phase = activePhase(value)
  switch (phase) {
    case 'canary':
    case 'rolling':
    case 'soaking':
      return forward(plan, index)
    case 'reversing':
      return backward(plan, index)
    case 'done':
      // Filling an empty slot disrupts nothing, so it is allowed however long ago the rollout finished.
      if (current === null) return { type: 'install', image: plan.body.image }
      return isBehind(value, plan.body, index)
        ? forward(plan, index)
        : nothing(`generation ${value.generation} is done`)
    case 'rolled-back':
      if (current === null && plan.body.previous !== null) return { type: 'install', image: plan.body.previous }
      if (isBehind(value, plan.body, index)) return backward(plan, index)
      if (index < 0 && current === plan.body.image)
        return nothing(
          `the node was launched with the image of generation ${value.generation}, which was later rolled back; the layer's next rollout will update it`,
        )
      return nothing(value.reason || `generation ${value.generation} is rolled-back`)
    default:
      if (value.phase === 'aborted' && current === null && plan.body.previous !== null)
        return { type: 'install', image: plan.body.previous }
      return nothing(value.reason || `generation ${value.generation} is ${value.phase}`)
  }

  function forward(plan: Statement<Plan>, index: number): Move {
    const { body } = plan
    if (index < 0) return nothing(`plan ${body.generation} does not name this node`)
    if (now > body.notAfter)
      return nothing(`plan ${body.generation} expired on ${new Date(body.notAfter).toISOString()}`)
    if (hasBit(value.failed, index)) {
      return nothing(
        hasBit(value.ok, index)
          ? `updated in generation ${body.generation}, but became unhealthy afterwards`
          : `failed in generation ${body.generation} and rolled back to the previous image`,
      )
    }
    if (hasBit(value.ok, index)) return nothing(`already updated in generation ${body.generation}`)
    if (current === body.image && mark === null) return { type: 'already' }
    const to = nextOnUpgradePath(body, current)
    return {
      type: 'replace',
      wanted: wanted(plan, to.image, to.version, 'replace', gate(plan.body, index) ?? consentGate(plan)),
    }
  }

  function backward(plan: Statement<Plan>, index: number): Move {
    const { previous, generation } = plan.body
    if (index < 0 || !hasBit(value.ok, index))
      return nothing(`generation ${generation} is rolling back; this node has nothing to roll back`)
    if (previous === null) return nothing(`generation ${generation} has no previous image to roll back to`)
    if (current === previous) return { type: 'already' }
    return { type: 'replace', wanted: wanted(plan, previous, previous.slice(0, 12), 'revert', undefined) }
  }

  /** Reinstalls the current image of a tainted slot between generations. */
  function renewal(plan: Statement<Plan>, image: Digest, { reason, ordered }: Mark): Move {
    if (!plan.body.roster.includes(seat))
      return nothing(
        `the slot is tainted (${reason}), but cannot be reinstalled: the latest plan (${plan.body.generation}) does not name this node`,
      )
    const blocked = windowGate(plan.body) ?? (ordered ? undefined : consentGate(plan))
    return { type: 'replace', wanted: wanted(plan, image, `${image.slice(0, 12)} (reinstall)`, 'renew', blocked) }
  }

  /** What blocks this node regardless of the budget: an earlier stage, a soak or a closed maintenance window. */
  function gate(body: Plan, index: number): Gate | undefined {
    if (phase === 'soaking' && value.phase !== 'paused')
      return { reason: `${value.reason}, until ${new Date(value.soakUntil).toISOString()}`, opens: null }
    if (index >= stageEnd(value, body)) return { reason: laterStage(body, index), opens: null }
    return windowGate(body)
  }

  function consentGate({ id }: Statement<Plan>): Gate | undefined {
    // An empty slot has nothing to protect.
    if (consent === null || current === null || hasConsent(consent, id, now)) return undefined
    return { reason: `its group is protected: waiting for an operator's consent (${consent.ask})`, opens: null }
  }

  function windowGate(body: Plan): Gate | undefined {
    const window = windowsAt(body.windows, now)
    if (window.open) return undefined
    if (window.opens === null) return { reason: 'its maintenance window never opens', opens: null }
    return {
      reason: `waiting for the maintenance window that opens on ${new Date(window.opens).toISOString()}`,
      opens: window.opens,
    }
  }

  function laterStage(body: Plan, index: number): string {
    if (body.canary > 0)
      return `waiting for ${body.canary === 1 ? 'the canary' : `${body.canary} canaries`} to be healthy`
    const own = stagesOf(body).findIndex(end => index < end)
    return `this node is in wave ${own + 1} of ${body.waves.length}; wave ${value.wave + 1} is in progress`
  }

  function wanted(
    plan: Statement<Plan>,
    image: Digest,
    version: string,
    kind: PermitKind,
    gate: Gate | undefined,
  ): ReplacementTarget {
    const full = noPermitFree(plan.body)
    const paused = value.phase === 'paused'
    const passing = kind === 'replace' && image !== plan.body.image
    return {
      plan: plan.id,
      image,
      version,
      passing,
      kind,
      minHealthy: plan.body.minHealthy,
      deadline: plan.body.deadline,
      open: gate === undefined && full === undefined && !paused,
      opens: paused ? null : (gate?.opens ?? null),
      ...queuePosition(plan, kind),
      waitingFor: `${paused ? `the rollout is paused: ${value.reason}` : (gate?.reason ?? full ?? 'asking for a permit')}${passing ? `; ${version} is a required step before ${plan.body.version}` : ''}`,
    }
  }

  /** Why no permit is available for this node according to the last known value, if so. */
  function noPermitFree(plan: Plan): string | undefined {
    const { permits } = value
    const { maxUnavailable, zones } = plan
    // A permit granted just before the daemon was killed is still this node's. Asking again returns the same one.
    const own = permits.find(permit => permit.node === node)
    if (own?.kind === 'reboot') return `waiting for the host to reboot under permit ${own.token}`
    if (own?.kind === 'drain')
      return `the host is drained under permit ${own.token}; run "fleetctl node undrain" to continue`
    if (own !== undefined) return undefined
    const most = Math.min(maxUnavailable, MAX_PERMITS)
    if (permits.length >= most) return `${permits.length} of ${most} permits are held; waiting for one to be released`
    if (zones === null) return undefined
    const zone = zoneIn(plan, seat)
    const beside = permits.filter(permit => (zoneIn(plan, permit.node) ?? permit.zone) === zone).length
    return beside < zones.cap
      ? undefined
      : `${beside} of ${zones.cap} permits for zone ${zone} are held; waiting for one to be released`
  }

  /**
   * This node's position among the pending nodes whose zones have room. Counting stops `FAR` places beyond the free
   * permits.
   */
  function queuePosition(plan: Statement<Plan>, kind: PermitKind): { before: number; behind: number } {
    const { zones } = plan.body
    const held = new Set(value.permits.map(seatOf))
    const room = zones?.names.map(
      name =>
        zones.cap - value.permits.filter(permit => (zoneIn(plan.body, permit.node) ?? permit.zone) === name).length,
    )
    const free = Math.max(1, Math.min(plan.body.maxUnavailable, MAX_PERMITS) - value.permits.length)
    let before = 0
    for (const [index, other] of plan.body.roster.entries()) {
      if (other === seat || before + 1 - free >= FAR) break
      const ok = hasBit(value.ok, index)
      const pending = kind === 'revert' ? ok : !ok && !hasBit(value.failed, index) && !hasBit(value.writtenOff, index)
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
}

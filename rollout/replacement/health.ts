import type { Health, Millis } from '../../protocol/index.ts'
import { isLocalLedger } from '../ledger/local/ledger.ts'
import { activePhase, isForward } from '../ledger/rules/stages.ts'
import { hasBit } from '../ledger/state/bits.ts'
import { reconcile } from './acquire-permit.ts'
import { holdsNothing, type ReplacementState, setStatus } from './state.ts'
import { checkVerification, recover, staysHealthy } from './verify-health.ts'

// Handles changes in the layer's health, depending on the stage.

export function onHealth(m: ReplacementState, now: Millis, state: Health, reason: string): void {
  const wasFailing = m.health.state === 'failing'
  m.health = { state, reason }
  // Decide again what to do next, because a node that fails its health checks need not wait its turn for a permit.
  if (m.stage.at === 'awaiting-health' || (wasFailing !== (state === 'failing') && holdsNothing(m.stage.at)))
    reconcile(m, now)
  if (m.stage.at === 'verifying') {
    if (state === 'passing' && m.stage.healthySince === null) {
      m.stage = { ...m.stage, healthySince: now }
      setStatus(m, 'verifying', staysHealthy(m.dateOf(now), m.stage.intent))
    }
    if (state !== 'passing') {
      if (m.stage.healthySince !== null)
        m.stage = { ...m.stage, healthySince: null, confirm: 'not-yet', relapse: reason }
      setStatus(m, 'verifying', reason)
    }
    checkVerification(m, now)
  } else if (m.stage.at === 'recovering') recover(m, now)
  else reportIfUnhealthy(m, now)
}

/** Reports this node to the ledger as failed if it became unhealthy after its update in the current generation. */
export function reportIfUnhealthy(m: ReplacementState, now: Millis): void {
  if (m.stage.at !== 'idle' || m.ledger === null || m.plan === undefined) return
  if (m.health.state !== 'failing' || m.current !== m.plan.body.image) return
  const index = m.plan.body.roster.indexOf(m.seat)
  if (!isForward(activePhase(m.ledger))) return
  if (index < 0 || !hasBit(m.ledger.ok, index) || hasBit(m.ledger.failed, index)) return
  // Do not blame the image if the node is down for another reason: a drain, a reboot, or another layer catching up with
  // a missed update.
  if (m.ledger.permits.some(({ node, kind }) => node === m.node && kind !== 'replace')) return
  // Do not blame the image for a network outage either. After an outage, give the program as long as the plan's
  // `deadline` to recover.
  const wasCutOff = m.cutOffAt !== null && now - m.cutOffAt < m.plan.body.deadline
  const report = { type: 'unwell', generation: m.ledger.generation, reason: m.health.reason } as const
  if (!wasCutOff) m.effects.push(report)
  // A device on a local ledger may stay offline for months, so roll back now without blaming the image.
  else if (isLocalLedger(m.value)) m.effects.push({ ...report, inconclusive: true })
}

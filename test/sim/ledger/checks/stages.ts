import type { Plan } from '../../../../protocol/index.ts'
import type { LedgerValue } from '../../../../rollout/index.ts'
import { DETECTION_MS } from '../schedule.ts'
import type { Host, Rollout, StageCheck, World } from '../types.ts'
import { hasApps, isSet, rolloutOf, rolloutsOf } from './read.ts'

/** How long after a soak's end an updated host that fails its checks still holds it up, beyond the plan's deadline. */
const REPORT_MS = 30_000

interface Soak {
  /** The true time at which the first host learned that the soak had begun. */
  readonly since: number
  /** Whether a voter that did not see the soak begin has found it over by its wall clock. */
  isOverByClock: boolean
}

const endsOf = ({ canary, waves, roster }: Plan): readonly number[] =>
  canary > 0 ? [canary, roster.length] : waves.length > 0 ? waves : [roster.length]

export const soakMsOf = (plan: Plan, wave: number): number =>
  wave === endsOf(plan).length - 1 ? plan.analysis : plan.soak

const phaseOf = ({ phase, resumeTo }: Rollout): string => (phase === 'paused' ? resumeTo! : phase)
const isForward = (rollout: Rollout): boolean => ['canary', 'rolling', 'soaking'].includes(phaseOf(rollout))
const isPending = ({ ok, failed, writtenOff }: Rollout, index: number): boolean =>
  ![ok, failed, writtenOff].some(bits => isSet(bits, index))

export function createStageCheck(world: () => World): StageCheck {
  const soaks = new Map<string, Soak>()
  const whileFailing = new Set<string>()
  const found = (text: string): void => void world().watch.violations.push(`I13: ${text}`)

  function checkPassed(rollout: Rollout, plan: Plan, wave: number): void {
    const { now, schedule, tally, watch } = world()
    const end = endsOf(plan)[wave]!
    const pending = [...plan.roster.keys()].filter(index => isPending(rollout, index))
    const soakMs = soakMsOf(plan, wave)
    const soak = soaks.get(`${rollout.plan} ${wave}`)
    const stage = `stage ${wave + 1} of generation ${plan.generation}`
    if (end < plan.roster.length) tally[plan.canary > 0 ? 'canary-passed' : 'wave-passed'] += 1
    if (soak !== undefined && now - soak.since < soakMs && !soak.isOverByClock)
      found(`a soak ended early: ${stage} had ${now - soak.since} of ${soakMs} ms`)
    // A rollback clears the results, so they no longer show whether the stage was complete.
    if (!isForward(rollout) && rollout.phase !== 'done') return
    // A rollout skips drained hosts, and the rogue may drain itself in any schedule.
    const drained = watch.newest().permits.flatMap(({ kind, node }) => (kind === 'drain' ? [node] : []))
    const isAwaited = (index: number): boolean => index < end && !drained.includes(plan.roster[index]!)
    if (!schedule.drains && pending.some(isAwaited)) found(`${stage} was left before its hosts were updated`)
    const isNeeded = soakMs > 0 && (end === plan.roster.length || pending.some(index => index >= end))
    if (soak === undefined && isNeeded) found(`a soak was left out: ${stage}`)
  }

  function checkPermits(before: LedgerValue, value: LedgerValue, rollout: Rollout, plan: Plan): void {
    const earlier = rolloutOf(before, rollout.layer)
    const wasSoaking = earlier?.plan === rollout.plan && earlier.wave === rollout.wave && phaseOf(earlier) === 'soaking'
    for (const { token, kind, generation, node, seat = node, since } of value.permits) {
      if (token < before.nextToken || kind !== 'replace' || generation !== plan.generation) continue
      if (wasSoaking) found(`token ${token} was granted during a soak`)
      // A host that does not serve has nothing to lose, so it need not wait for its wave. The rogue may say so too.
      const mayGoEarly = whileFailing.has(`${node} ${since}`) || node === world().rogue?.node
      if (plan.roster.indexOf(seat) >= endsOf(plan)[rollout.wave]! && !mayGoEarly)
        found(`a host went before its wave, with token ${token}`)
    }
  }

  /** Says what `voter` must have known to be wrong with an updated host, if anything. */
  function troubleOf(voter: Host, value: LedgerValue, host: Host, plan: Plan, soakedMs: number): string | undefined {
    const { now, schedule, reaches } = world()
    const { node, member, alive } = host
    const layer = host.layers.find(({ name }) => name === plan.layer)!
    const isExempt = value.fenced.includes(node) || value.permits.some(permit => permit.node === node)
    if (isExempt || member.state === 'left' || member.isDismissed || member.group !== 'web') return undefined
    if (alive && (host === voter || reaches(node, voter.node)))
      return layer.failingSince <= now - DETECTION_MS && soakedMs < plan.deadline + REPORT_MS ? 'fails' : undefined
    const downMs = now - member.since
    const isListedAsDown = alive || (downMs >= DETECTION_MS && downMs < (schedule.churn?.listedMs ?? Infinity))
    // The legacy format cannot record a stalled soak, so there a soak does not wait for a host that is down.
    return isListedAsDown && hasApps(value) && layer.current === plan.image ? 'is down' : undefined
  }

  return {
    askedWhileFailing: ({ node }, at) => void whileFailing.add(`${node} ${at}`),
    endsSoak(voter, value, generation) {
      const { now, hosts, tally } = world()
      const rollout = rolloutsOf(value).find(each => each.generation === generation)!
      const plan = world().plan(rollout.plan)!.body
      const soak = soaks.get(`${rollout.plan} ${rollout.wave}`)
      if (soak === undefined) return
      if (voter.duties!.voterSince! >= soak.since && now + voter.skew >= rollout.soakUntil) {
        tally['soak-found-running'] += 1
        soak.isOverByClock = true
      }
      for (const [index, node] of plan.roster.entries()) {
        const isUpdated = isSet(rollout.ok, index) && !isSet(rollout.failed, index) && !isSet(rollout.writtenOff, index)
        const host = isUpdated ? hosts.get(node) : undefined
        const trouble = host && troubleOf(voter, value, host, plan, now - soak.since)
        if (trouble !== undefined) found(`a voter ends a soak while an updated host ${trouble}`)
      }
    },
    committed(before, value) {
      for (const rollout of rolloutsOf(value)) {
        const plan = world().plan(rollout.plan)!.body
        const name = `${rollout.plan} ${rollout.wave}`
        if (phaseOf(rollout) === 'soaking' && !soaks.has(name)) {
          world().tally['soak-begun'] += 1
          soaks.set(name, { since: world().now, isOverByClock: false })
        }
        if (isForward(rollout)) checkPermits(before, value, rollout, plan)
        const earlier = rolloutsOf(before).find(each => each.plan === rollout.plan)
        if ((earlier && !isForward(earlier)) || world().watch.wasOrdered('promote', plan.generation)) continue
        const reached = rollout.phase === 'done' ? endsOf(plan).length : rollout.wave
        for (let wave = earlier?.wave ?? 0; wave < reached; wave++) checkPassed(rollout, plan, wave)
      }
    },
  }
}

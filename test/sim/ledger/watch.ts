import { type Digest, eraOf, type NodeId, type Plan } from '../../../protocol/index.ts'
import { countBits, type LedgerValue, PERMIT_READ_VALID_MS } from '../../../rollout/index.ts'
import { invariants } from '../../rollout/ledger/invariants.ts'
import { lateViolation } from './checks/independence.ts'
import {
  appOf,
  historyOf,
  isActive,
  isPastFailureLimit,
  isSet,
  isWaiting,
  type Rollout,
  rolloutOf,
  rolloutsOf,
} from './checks/read.ts'
import { abortsInsteadOfDenying, type Signed, violationsBetween } from './checks/transitions.ts'
import type { Watch, World } from './types.ts'

/**
 * After the faults stop, a rollout must finish within this margin plus two deadlines (update and rollback) for each of
 * its ⌈hosts / budget⌉ batches.
 */
const SLACK = 30_000

export function createWatch(begin: LedgerValue): Watch {
  const violations: string[] = []
  const texts = new Map<string, string>()
  const owners = new Map<number, NodeId>()
  const meant = new Map<Digest | null, Plan>()
  const said = new Set<string>()
  const recoveries = new Set<number>()
  /** Recently committed values and the time at which each was first seen, oldest first. Never empty. */
  const recent: { at: number; value: LedgerValue }[] = [{ at: 0, value: begin }]
  let newest = begin
  /** The active, unpaused rollouts, each with the time at which it entered its phase. */
  let moving: { readonly rollout: Rollout; readonly since: number }[] = []
  /** The last known state of each rollout, by generation. */
  const seen = new Map<number, Rollout>()
  const signed: Signed = {
    plan: id => meant.get(id),
    wasOrdered: (verb, generation) => said.has(`${verb} ${generation}`),
  }
  let grants = 0
  const found = (text: string): void => void violations.push(text)

  /** Checks the change from `before` to `value`, which may be several writes apart. */
  const compare = (before: LedgerValue, value: LedgerValue): void => {
    if (value.generation < before.generation) found(`I4: generation ${value.generation} after ${before.generation}`)
    // A ledger recovery may start from an old value, but plan generations and permit tokens must still increase.
    if (eraOf(value.epoch) !== eraOf(before.epoch)) {
      if (value.nextToken <= before.nextToken) found('I2: a recovery gives tokens again')
      if (value.generation <= before.generation) found(`I4: a recovery goes on from ${value.generation}`)
      if (![...recoveries].some(epoch => eraOf(epoch) === eraOf(value.epoch)))
        found('I3: nobody has ordered this recovery')
      return
    }
    if (abortsInsteadOfDenying(before, value, signed)) said.add(`abort ${value.generation}`)
    violations.push(...violationsBetween(before, value, signed))
  }

  return {
    violations,
    get grants() {
      return grants
    },
    newest: () => newest,
    meant: plan => void meant.set(plan.id, plan.body),
    ordered: (verb, generation) => void said.add(`${verb} ${generation}`),
    recovered: first => void recoveries.add(first.epoch),
    wasOrdered: signed.wasOrdered,

    committed(value, now) {
      if (value === newest) return
      const name = `${value.epoch}.${value.version}`
      const text = textOf(value)
      const known = texts.get(name)
      if (known === text) return
      if (known !== undefined) return found(`two values are committed as version ${name}: "${known}" and "${text}"`)
      texts.set(name, text)
      for (const damage of invariants(value)) found(`a value is unsound: ${damage}`)
      for (const { token, node } of value.permits) {
        const owner = owners.get(token)
        if (owner === undefined) grants += 1
        else if (owner !== node) found(`I2: token ${token} was granted to two nodes`)
        owners.set(token, node)
      }
      const isNewer = isAfter(value, newest)
      if (!isNewer) {
        // This value arrived after a newer one. To keep `recent` sorted, insert it just before the newer value, with
        // the same timestamp.
        const after = recent.findIndex(entry => isAfter(entry.value, value))
        if (after > 0) recent.splice(after, 0, { at: recent[after]!.at, value })
        return
      }
      compare(newest, value)
      moving = rolloutsOf(value)
        .filter(rollout => isActive(rollout) && rollout.phase !== 'paused' && !isWaiting(value, rollout))
        .map(rollout => {
          const same = moving.find(each => each.rollout.plan === rollout.plan && each.rollout.phase === rollout.phase)
          return { rollout, since: same?.since ?? now }
        })
      for (const rollout of rolloutsOf(value)) seen.set(rollout.generation, rollout)
      newest = value
      recent.push({ at: now, value })
      while (recent.length > 1 && recent[1]!.at < now - 2 * PERMIT_READ_VALID_MS) recent.shift()
    },

    flips(host, intent, plan, now) {
      if (intent?.act !== 'replace') return found('I2: a host goes down with nothing on its disk that says so')
      const held = (value: LedgerValue): boolean =>
        value.permits.some(permit => permit.node === host.node && permit.token === intent.token)
      const current = recent
        .filter((_, at) => (recent[at + 1]?.at ?? now) >= now - PERMIT_READ_VALID_MS)
        .map(({ value }) => value)
      if (!current.some(held))
        return found(`I2: a host goes down under token ${intent.token}, which the register does not have`)
      if (plan === undefined) return found('I3: a host goes down for a plan that nobody has spread')
      const isNewest = (value: LedgerValue): boolean => rolloutOf(value, plan.body.layer)?.plan === plan.id
      const hasFailed = (value: LedgerValue): boolean =>
        isNewest(value) && isPastFailureLimit(rolloutOf(value, plan.body.layer)!, plan.body)
      // A host that is catching up outside a rollout may follow an older or expired plan. checks/targets.ts verifies
      // that the plan is the right one.
      if (intent.converges === true) {
        const { image, force } = plan.body
        if (intent.kind !== 'replace') return
        if (!force && current.every(value => value.denied.includes(image)))
          found('I6: a host converges to a denied image')
        if (current.every(hasFailed)) found('I7: a host converges past the failure limit')
        return
      }
      const under = current.filter(value => held(value) && isNewest(value))
      if (under.length === 0) return found('I3: a host goes down for a plan that is not the newest')
      if (intent.kind === 'revert') return
      const { body } = plan
      if (host.clock() > body.notAfter + PERMIT_READ_VALID_MS)
        found('I3: a host goes down for a plan that has expired by its own clock')
      if (under.every(hasFailed)) found('I7: a host goes forward past the failure limit')
      if (under.every(value => value.denied.includes(body.image) && !body.force))
        found('I6: a denied image is activated')
    },

    drains(host, intent, plan) {
      if (intent?.act !== 'replace' || intent.kind !== 'replace' || intent.converges === true) return
      if (plan === undefined || host.clock() > plan.body.notAfter)
        found('I3: a host is drained for a plan that has expired by its own clock')
    },

    look(world) {
      if (!world.faulty) for (const { rollout, since } of moving) checkPace(world, rollout, since)
    },

    atEnd(world) {
      for (const rollout of rolloutsOf(newest))
        checkResult(
          world,
          rollout,
          [...seen.values()].filter(({ layer, plan }) => layer === rollout.layer && plan !== rollout.plan),
        )
    },
  }
}

function checkPace(world: World, rollout: Rollout, since: number): void {
  const elapsedMs = world.now - Math.max(since, world.calmSince)
  if (elapsedMs <= SLACK || rollout.layer === world.neglected) return
  const plan = world.plan(rollout.plan)!.body
  const { cap, apps } = world.schedule
  const takeTurns = cap !== undefined || apps.some(({ isSystem }) => isSystem)
  const rounds = Math.ceil(world.all.length / plan.maxUnavailable) * (takeTurns ? apps.length : 1)
  if (elapsedMs <= rounds * plan.deadline * 2 + SLACK) return
  const late = `I5: generation ${rollout.generation} is ${rollout.phase} for longer than ${rounds} rounds may take`
  world.watch.violations.push(world.checks.leaves.stall(rollout, plan) ?? lateViolation(world, late))
}

/**
 * Checks that hosts run the expected image after a finished rollout without churn. `earlier` lists the same app's other
 * rollouts.
 */
function checkResult(world: World, rollout: Rollout, earlier: readonly Rollout[]): void {
  const { watch, schedule } = world
  const { layer, generation, phase, ok, failed } = rollout
  const plan = world.plan(rollout.plan)!.body
  // Do not check a rollback that follows an abort or a ledger recovery. Hosts may still run the aborted rollout's
  // image, which a plan without a tag selector (`select`) does not revert.
  const aborted =
    world.recovery !== undefined || historyOf(watch.newest(), layer).some(past => past.phase === 'aborted')
  if (phase === 'aborted' || (phase === 'rolled-back' && aborted)) return
  const target = phase === 'done' ? plan.image : plan.previous
  const astray = world.all.filter(({ node, layers }, at) => {
    // A rollback skips hosts that failed in an earlier rollout, or that missed an earlier rollout while drained.
    const leftBehind = (past: Rollout): boolean =>
      isSet(past.failed, at) || past.phase === (isSet(past.ok, at) ? 'rolled-back' : 'done')
    if (phase === 'rolled-back' && earlier.some(leftBehind)) return false
    // A host that was drained waits for the next plan if the current plan has expired or reached its failure limit.
    const late = phase === 'done' && !isSet(ok, at) && schedule.drains
    if (late && (isPastFailureLimit(rollout, plan) || world.now > plan.notAfter)) return false
    return (
      !isSet(failed, at) && !watch.newest().fenced.includes(node) && !layers.some(({ current }) => current === target)
    )
  })
  if (astray.length > 0)
    watch.violations.push(
      `I5: generation ${generation} is ${phase} and ${astray.length} of its hosts run something else`,
    )
  // Skip this check in schedules with drains, where an undrained host may fail its update after the rollout is done.
  if (countBits(failed) >= plan.maxFailed && phase === 'done' && !schedule.drains)
    watch.violations.push('I7: a generation is done past its failure limit')
}

const isAfter = (a: LedgerValue, b: LedgerValue): boolean =>
  a.epoch > b.epoch || (a.epoch === b.epoch && a.version > b.version)

/** Serializes the fields of a ledger value that affect decisions, so that two values can be compared. */
function textOf(value: LedgerValue): string {
  const permits = value.permits.map(({ token, node, kind, app }) => `${token}:${node.slice(-4)}:${kind}:${app}`)
  const rollouts = rolloutsOf(value).map(
    ({ layer, plan, phase, resumeTo, wave, ok, failed, writtenOff }) =>
      `${plan?.slice(0, 8)} ${phase}/${resumeTo} ${wave} ${ok} ${failed} ${writtenOff} ${appOf(value, layer)?.assignment}`,
  )
  return `${value.generation} [${rollouts}] ${value.nextToken} [${permits}] ${value.fenced.length} ${value.denied.length} ${value.voters.length} ${value.successors?.length} ${value.progressAt}`
}

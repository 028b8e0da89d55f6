import { lockModeFor, permitOfLayer } from '../../../daemon/rollout/host-lock.ts'
import type { PermitRequest } from '../../../daemon/rollout/layer/ledger.ts'
import type { Millis, Plan, Statement } from '../../../protocol/index.ts'
import {
  APP,
  createReplacement,
  IN_PLACE,
  type Intent,
  type LedgerAction,
  type Permit,
  type Refusal,
  type ReplacementEffect,
  type ReplacementInput,
  systemStrategy,
} from '../../../rollout/index.ts'
import { refusalToInstall, writeData } from './data.ts'
import { bootJobs, observeJobs } from './jobs.ts'
import { reportedLayers, unavailableTo } from './member-view.ts'
import { findsItselfCutOff, mayLoseNetwork } from './outages.ts'
import { ownPermit, waitsForOtherApp } from './planted.ts'
import { propose } from './proposals.ts'
import type { Host, Layer, World } from './types.ts'
import { happens, isOffline, pauseFor } from './world.ts'

// Runs a layer's real replacement machine, and performs its effects as daemon/rollout/layer/layer.ts does.

type Report = Extract<ReplacementEffect, { type: 'already' | 'unwell' }>

/** The state of an `exec` system layer that switches without a reboot. ../machine simulates systems that reboot. */
const EXEC_SYSTEM = { isRestorable: false, hasTrial: false, isOnTrial: false, report: null }

const isHealthy = (world: World, host: Host, { current, faulty, repaired }: Layer): boolean =>
  current === null || (!faulty && (repaired || world.schedule.isHealthy(current, world.all.indexOf(host))))

/** Reports the layer's health to the state machine that updates the layer, unless the layer has no image. */
export function reportHealth(world: World, host: Host, layer: Layer): void {
  if (layer.current === null) return
  const works = isHealthy(world, host, layer)
  if (!works) world.checks.denials.blame(layer.current)
  const passes = works && !(world.schedule.outages?.failChecks && isOffline(world, host))
  layer.failingSince = passes ? Number.POSITIVE_INFINITY : Math.min(layer.failingSince, world.now)
  input(world, host, layer, { type: 'health', health: passes ? 'passing' : 'failing', reason: '' })
  // On odd-numbered hosts, also simulate a crash loop when the program is unhealthy.
  if (passes || world.all.indexOf(host) % 2 === 0) return
  for (let exits = 0; exits < 3; exits++)
    input(world, host, layer, { type: 'exited', exit: { reason: '', ranFor: 0, cause: 'bad-command' } })
}

function checkDuringOutage(world: World, host: Host): void {
  for (const layer of host.layers) {
    const { isInDoubt, stage } = layer.machine.view()
    if (isInDoubt && findsItselfCutOff(world, host)) input(world, host, layer, { type: 'cut-off' })
    if (stage !== 'flipping') reportHealth(world, host, layer)
  }
}

/**
 * Simulates an operator repairing an unhealthy layer that has reverted but still holds its permit. If the simulation
 * has churn, idle unhealthy layers are repaired too.
 */
export function repair(world: World, host: Host, layer: Layer): void {
  const { intent } = layer
  const wentBack = intent?.act === 'replace' && intent.kind === 'revert' && layer.current === intent.to
  const isIdle = intent === null && world.schedule.churn !== undefined
  if (!(wentBack || isIdle) || isHealthy(world, host, layer)) return
  layer.repaired = true
  layer.faulty = false
  world.at(host, 0, () => reportHealth(world, host, layer))
}

export function bootLayer(world: World, host: Host, layer: Layer): void {
  const { name, current, intent } = layer
  layer.asking = false
  layer.reporting = false
  layer.position = {}
  layer.clockLeadMs = host.clock() - world.now
  const strategy = layer.isRelease && world.broken !== 'never-stopped' ? APP : IN_PLACE
  const system = layer.isSystem ? { ...EXEC_SYSTEM, attempts: layer.attempts ?? null } : undefined
  layer.machine = createReplacement({
    node: host.node,
    layer: name,
    strategy: system ? systemStrategy(system) : strategy,
    current,
    intent,
    random: world.random,
  })
  bootJobs(world, host, layer)
  reportHealth(world, host, layer)
  input(world, host, layer, { type: 'wake' })
}

const planOf = (world: World, intent: Intent | null): Statement<Plan> | undefined =>
  world.plan(intent?.act === 'replace' ? intent.plan : null)

export function input(world: World, host: Host, layer: Layer, next: ReplacementInput): void {
  const wasFrozen = world.schedule.churn !== undefined && layer.lastInputAt < host.pausedUntil
  layer.lastInputAt = world.now
  const by = host.clock() - world.now - layer.clockLeadMs
  layer.clockLeadMs += by
  if (by > 0) input(world, host, layer, { type: 'clock-jumped', by })
  if (wasFrozen && layer.machine.view().isInDoubt) layer.machine.step(host.clock(), { type: 'cut-off' })
  if (next.type === 'granted' || next.type === 'not-granted') layer.asking = false
  for (const effect of layer.machine.step(host.clock(), next)) perform(world, host, layer, effect)
  if (!layer.asking && layer.machine.view().token === null) host.lock.end(layer.name)
  observeJobs(world, host, layer)
}

function tallyFlip({ tally }: World, { current, intent }: Layer): void {
  if (intent === null && current === null) tally.installed += 1
  else tally.flip += 1
  if (intent?.act !== 'replace' || intent.converges !== true) return
  if (intent.failure !== null) tally['converge-failed'] += 1
  else tally[intent.kind === 'revert' ? 'converged-back' : 'converged'] += 1
}

/**
 * Builds the state machine input for a failed permit request. In runs where no host joins or leaves, every refusal is
 * reported as a missing quorum, so that hosts retry sooner and race more often.
 */
const notGranted = ({ schedule }: World, refusal: Refusal | undefined): ReplacementInput =>
  refusal === undefined || schedule.churn === undefined
    ? { type: 'not-granted', refusal: 'no-quorum', reason: '' }
    : { type: 'not-granted', refusal, reason: refusal.reason }

function perform(world: World, host: Host, layer: Layer, effect: ReplacementEffect): void {
  const { random, faulty, broken, watch, tally } = world
  const later = (delay: number, run: () => ReplacementInput | undefined): void =>
    world.at(host, delay, () => {
      const result = run()
      if (result !== undefined) input(world, host, layer, result)
    })
  switch (effect.type) {
    case 'state':
      return
    case 'wakeAt': {
      layer.wakes += 1
      const mine = layer.wakes
      return world.at(host, Math.max(0, effect.at - host.clock()), () => {
        if (mine === layer.wakes) input(world, host, layer, { type: 'wake' })
      })
    }
    case 'stage':
      return later(random.int(100), () => {
        const [{ image }, reason] = [effect, refusalToInstall(world, host, layer)]
        return reason === undefined ? { type: 'staged', image } : { type: 'stage-failed', image, reason }
      })
    case 'ask-ready':
      return later(1, () => ({ type: 'ready', answer: 'ok', reason: '' }))
    case 'ask-permit':
      return askPermit(world, host, layer, effect)
    case 'persist-intent':
      // Writes to the same file complete in the order in which they were issued.
      host.intentFreeAt = Math.max(host.intentFreeAt, world.now) + random.int(5)
      return later(host.intentFreeAt - world.now, () => {
        if (effect.intent === null) {
          layer.intent = null
          return undefined
        }
        if (faulty && random.int(50) === 0) {
          tally['intent-refused'] += 1
          return { type: 'intent-not-persisted', reason: 'the disk is full' }
        }
        if (effect.intent.act === 'release') layer.attempts = effect.intent.attempts ?? layer.attempts
        if (broken !== 'release-unbound' || effect.intent.act !== 'release') layer.intent = effect.intent
        return { type: 'intent-persisted' }
      })
    case 'drain':
      watch.drains(host, layer.intent, planOf(world, layer.intent))
      layer.disrupted = true
      layer.wasEmpty = layer.current === null
      if (layer.isSystem) tally['system-replaced'] += 1
      world.onTurn?.(host, 'down')
      // Sometimes pause the process at the worst moment: between receiving a permit and using it.
      if (faulty && happens(world, 'pause-after-grant', 30))
        pauseFor(world, host, 6_000 + random.int(14_000), 'pause-after-grant')
      return later(random.int(50), () => {
        const fails = faulty && random.int(world.schedule.harshReleases ? 1 : 12) === 0
        if (fails) tally['drain-failed'] += 1
        layer.hasFailedOnce ||= fails
        return { type: 'drained', answer: fails ? 'failed' : 'ok', reason: '' }
      })
    case 'undrain':
      if (broken === 'release-before-undrained') later(0, () => ({ type: 'undrained' }))
      return later(random.int(100), () => {
        layer.disrupted = false
        return { type: 'undrained' }
      })
    case 'reread':
      // Sometimes pause the process during the quorum read, so that the reply is stale when it is handled.
      if (faulty && happens(world, 'pause-in-reread', 20))
        world.at(host, random.int(60), () => pauseFor(world, host, 6_000 + random.int(14_000), 'pause-in-reread'))
      return reread(world, host, layer, effect.asked)
    case 'flip': {
      const intent = layer.intent
      if (effect.actBy !== null && host.clock() > effect.actBy)
        return later(0, () => ({ type: 'flip-failed', image: effect.image, why: 'late', reason: '' }))
      if (layer.current === null && host.lock.keepsDown(layer.name))
        return later(0, () => ({ type: 'flip-failed', image: effect.image, why: 'busy', reason: '' }))
      if (effect.actBy !== null) watch.flips(host, intent, planOf(world, intent), world.now)
      if (effect.actBy !== null) world.checks.targets.flips(host, layer)
      if (effect.actBy !== null) world.checks.jobs.flips(layer)
      if (effect.actBy !== null) world.checks.stacks.flips(layer)
      return later(random.int(200), () => {
        tallyFlip(world, layer)
        layer.current = effect.image
        layer.faulty = false
        writeData(world, host, layer)
        if (!isHealthy(world, host, layer)) tally['unhealthy-after-flip'] += 1
        if (intent?.act === 'replace')
          mayLoseNetwork(world, host, intent.deadline, () => checkDuringOutage(world, host))
        world.at(host, 20, () => reportHealth(world, host, layer))
        return { type: 'flipped', image: effect.image }
      })
    }
    case 'remove':
      return later(random.int(100), () => {
        if (faulty && random.int(20) === 0) return { type: 'remove-failed', reason: '' }
        tally.removed += 1
        Object.assign(layer, { current: null, drained: false, faulty: false, failingSince: Number.POSITIVE_INFINITY })
        return { type: 'removed' }
      })
    case 'confirm':
      return later(1, () => ({ type: 'confirmed', enough: !isOffline(world, host), reason: '' }))
    case 'check-contact':
      return later(0, () => ({ type: 'contact-checked', isCutOff: findsItselfCutOff(world, host) }))
    case 'release': {
      const { token, outcome, inconclusive } = effect
      if (outcome === 'rolledback') layer.hasFailedOnce = true
      if (inconclusive) tally.inconclusive += 1
      // Mark the layer as back in service. An ordinary skipped update is the exception: there, the state machine must
      // already have undrained the layer, which clears `disrupted`.
      if (outcome !== 'skipped' || inconclusive || layer.wasEmpty) layer.disrupted = false
      world.onTurn?.(host, 'up')
      // Sometimes crash at the worst moment: the request to release the permit has been sent, and any proposer may
      // commit that request later.
      if (faulty && random.int(world.schedule.harshReleases ? 1 : 4) === 0)
        world.at(host, random.int(80), () => {
          tally['crash-at-release'] += 1
          host.kill()
        })
      if (ownPermit(world, host, layer) !== undefined) return later(1, () => ({ type: 'released' }))
      const action: LedgerAction = { ...effect, node: host.node, reason: '', now: host.clock() }
      return propose(world, host, action, answer => {
        if (answer.type === 'no-quorum')
          return input(world, host, layer, { type: 'not-released', gone: false, reason: '' })
        const gone = !answer.value.permits.some(permit => permit.token === token)
        input(
          world,
          host,
          layer,
          answer.type === 'committed' ? { type: 'released' } : { type: 'not-released', gone, reason: '' },
        )
      })
    }
    case 'unwell':
      return findsItselfCutOff(world, host) ? later(0, () => ({ type: 'cut-off' })) : report(world, host, layer, effect)
    case 'already':
      return report(world, host, layer, effect)
    case 'commit':
    case 'retire':
      throw new Error('no layer here is the host itself')
    default:
      return effect satisfies never
  }
}

function askPermit(world: World, host: Host, layer: Layer, request: PermitRequest): void {
  world.onTurn?.(host, 'asks')
  const own = ownPermit(world, host, layer)
  if (own !== undefined) return world.at(host, 1, () => input(world, host, layer, { type: 'granted', permit: own }))
  const mode = layer.isSystem ? 'system' : lockModeFor(host.heard, host.node)
  if (waitsForOtherApp(world, host) || host.lock.take(layer.name, mode) !== undefined) {
    if (host.layers.some(other => other !== layer && other.intent !== null)) world.tally['layer-waited'] += 1
    return world.at(host, 1, () => input(world, host, layer, notGranted(world, { refused: 'turn', reason: 'locked' })))
  }
  layer.asking = true
  if (world.broken === 'turn-by-gossip')
    return world.at(host, 1, () => input(world, host, layer, { type: 'not-granted', refusal: 'no-quorum', reason: '' }))
  const { converges, failing } = request
  const action = {
    ...({ type: 'grant', node: host.node, zone: 'z', app: layer.name, now: host.clock() } as const),
    ...(layer.isSystem && world.broken !== 'system-as-app'
      ? { apps: reportedLayers(host).map(({ name }) => name) }
      : {}),
    unavailable:
      failing || (mode === 'shared' && layer.current === null)
        ? []
        : unavailableTo(world, host, mode === 'exclusive' ? layer : undefined),
    ...(converges ? { converge: layer.name } : layer.position),
    ...(failing ? { failing } : {}),
  }
  if (failing) world.tally['asked-while-failing'] += 1
  if (failing) world.checks.stages.askedWhileFailing(host, action.now)
  world.checks.budget.requested(host, action.now, layer)
  propose(world, host, action, outcome => {
    const permit = outcome.type === 'no-quorum' ? undefined : permitOfLayer(outcome.value, host.node, layer.name, mode)
    if (permit === undefined)
      return input(world, host, layer, notGranted(world, outcome.type === 'refused' ? outcome.refusal : undefined))
    input(world, host, layer, { type: 'granted', permit, apps: action.apps })
  })
}

function reread(world: World, host: Host, layer: Layer, asked: Millis): void {
  const { heard } = host
  const own = ownPermit(world, host, layer)
  const token = layer.machine.view().token
  // Injected bug: the host trusts its remembered permit instead of reading the ledger again.
  const remembered = own ?? (world.broken === 'grant-without-re-read' ? permitOf(host, layer, token) : undefined)
  const believed =
    remembered === undefined || heard === undefined || token === null
      ? undefined
      : { ...heard, permits: [{ ...remembered, token }] }
  if (believed !== undefined)
    return world.at(host, 1, () => input(world, host, layer, { type: 'reread', asked, value: believed }))
  propose(world, host, null, outcome =>
    input(world, host, layer, {
      type: 'reread',
      asked: world.broken === 'earlier-answers-count' ? host.clock() : asked,
      value: outcome.type === 'committed' ? outcome.value : null,
    }),
  )
}

function permitOf({ node, heard, clock }: Host, { intent }: Layer, token: number | null): Permit | undefined {
  if (token === null || intent?.act !== 'replace') return undefined
  return { token, node, zone: 'z', kind: intent.kind, generation: heard?.generation ?? 0, since: clock() }
}

/**
 * Reports to the ledger that a layer already runs the image or has become unhealthy. With churn, a report is dropped if
 * another is in flight. This is safe, because the layer resends it on each ledger value until it is recorded.
 */
function report(world: World, host: Host, layer: Layer, effect: Report): void {
  if (layer.reporting && world.schedule.churn !== undefined) return
  layer.reporting = true
  if (effect.type === 'unwell') layer.wasUnhealthyIn = effect.generation
  if (layer.position.seat !== undefined) world.checks.targets.reportsFor(layer.position.seat, effect.generation)
  propose(world, host, { ...effect, node: host.node, ...layer.position, now: host.clock() }, () => {
    layer.reporting = false
  })
}

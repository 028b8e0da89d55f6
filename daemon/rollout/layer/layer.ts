import { isDeepStrictEqual } from 'node:util'
import { FleetError, type Health } from '../../../protocol/index.ts'
import {
  appState,
  type Consent,
  createReplacement,
  nextDue,
  type Permit,
  type ReplacementEffect,
  type ReplacementInput,
} from '../../../rollout/index.ts'
import { createWakeTimer } from '../../base/wake-timer.ts'
import type { HookAnswer } from '../../host/drivers/index.ts'
import { createEffectRunner } from '../effect-runner.ts'
import { createContactWatch } from './contact.ts'
import type { LayerInit, ObservedLedger, SharedLayerState } from './init.ts'
import { reinstallOfLayer, restartPlanOf } from './reinstall.ts'
import { createLayerSteps } from './steps.ts'
import { judgedHealth } from './system.ts'
import { createLayerView, type LayerView } from './view.ts'

/**
 * If the wall clock advances this much more than the monotonic clock, then the system time was changed or the host was
 * suspended.
 */
const CLOCK_JUMP_MS = 1_000

export type { LayerView }

/**
 * One layer of this host. It runs the replacement state machine and performs the machine's effects through the driver.
 */
export interface Layer extends LayerView {
  start(): void
  stop(): Promise<void>
  /**
   * Passes a cached ledger value to the layer, which may then start a replacement. The value may be stale, so the layer
   * does not treat a permit listed in it as proof that it holds that permit.
   */
  observe(ledger: ObservedLedger): void
  /** Releases the layer's permit and stops requesting new permits. Call before the host leaves the fleet. */
  leave(): void
  /**
   * Call when the reasons to reinstall the current slot (such as drift, a hotfix or an operator's order) change, or
   * when one of them falls due.
   */
  taintsChanged(): void
  /**
   * Call when an operator's approval to update this host (`fleetctl node consent`) may have changed, or when the need
   * for that approval may have changed.
   */
  consentChanged(): void
  /** Call when another layer on this host has switched images. */
  siblingsChanged(): void
  siblingsHealthChanged(): void
  /** Releases a permit that no layer of this host knows about. Call only while the layer is idle. */
  releaseOrphaned(permit: Permit): void
  /**
   * Stops the release that runs in this layer, unless the host's configuration defines the layer. Call before the first
   * `observe`.
   */
  evict(reason: string): Promise<void>
  /** Runs the driver's drain step. Returns `ok` if nothing is installed. */
  drain(signal: AbortSignal): Promise<HookAnswer>
  /** Puts the program back into service, restarting it if necessary. */
  undrain(signal: AbortSignal): Promise<void>
}

export function createLayer(init: LayerInit): Layer {
  const { layer, driver, hostLock, host, intents, now, steady = now, log } = init
  const machine = createReplacement({
    node: init.node,
    layer,
    strategy: init.strategy,
    current: driver.current().digest ?? null,
    intent: intents.initial,
    promotedUnder: driver.overlap?.promotedUnder(),
    reinstall: reinstallOfLayer(driver, undefined, now()),
    dateOf: now,
    random: init.random,
  })
  const { signal, spawn, stop } = createEffectRunner(
    (next: ReplacementInput) => input(next),
    err => log.error({ layer, err }, 'unexpected error while updating a layer'),
  )
  const wakeTimer = createWakeTimer(steady, () => input({ type: 'wake' }))
  const taintTimer = createWakeTimer(now, () => checkTaints(), { unref: true })
  const contact = createContactWatch(init.members, { spawn, signal }, () => machine.view().isInDoubt)
  let consent: Consent | null = null
  if (intents.initial !== null)
    hostLock.resume(layer, init.lockMode ?? (intents.initial.act === 'release' ? 'exclusive' : 'shared'))
  let ahead = steady() - performance.now()

  const input = (next: ReplacementInput): void => {
    if (signal.aborted) return
    const by = steady() - performance.now() - ahead
    if (by > CLOCK_JUMP_MS) {
      ahead += by
      input({ type: 'clock-jumped', by })
    }
    const at = steady()
    if (contact.wasFrozen(at - ahead)) machine.step(at, { type: 'cut-off' }).forEach(perform)
    for (const effect of machine.step(at, next)) perform(effect)
    const { isAsking, token } = machine.view()
    if (!isAsking && token === null) hostLock.end(layer)
    contact.update()
  }

  /**
   * Passes the current slot's taints to the state machine. Runs again when the next taint is due, as when a hotfix
   * expires.
   */
  const checkTaints = (): void => {
    if (signal.aborted) return
    const { taints } = driver.current()
    taintTimer.cancel()
    const next = nextDue(taints, now())
    if (next !== undefined) taintTimer.set(next)
    input({ type: 'reinstall', reinstall: reinstallOfLayer(driver, restartPlanOf(shared.plan, layer), now()) })
    host.onChange()
  }
  const consentChanged = (): void => {
    const next = init.consents.current()
    if (isDeepStrictEqual(next, consent)) return
    consent = next
    input({ type: 'consent', consent })
  }
  const siblingsChanged = (): void => input({ type: 'beside', layers: host.siblings() })

  const shared: SharedLayerState = {
    state: driver.current().digest === undefined ? 'empty' : 'running',
    intent: intents.initial,
    value: undefined,
    plan: undefined,
    planOf: () => undefined,
    position: {},
  }
  const onFlipped = (): void => {
    checkTaints()
    host.onFlip()
  }
  let isStarted = false
  const judge = (): Health => {
    const { health, reason } = judgedHealth(init, shared.intent)
    input({ type: 'health', health, reason })
    return health
  }
  /**
   * Re-evaluates the health of an operating system layer. During an update, it passes only if the apps that were
   * healthy beforehand, as recorded in `shared.intent`, are healthy again.
   */
  const judgeSystem = (): void => void (isStarted && driver.system !== undefined && judge())
  const steps = createLayerSteps(init, shared, { onStaged: siblingsChanged, onFlipped, onIntent: judgeSystem }, signal)
  const { audit, progress, staging, activation } = steps

  let reported = driver.state().lastExit
  const reportExit = (): void => {
    const exit = driver.state().lastExit
    if (exit === undefined || (exit.run === reported?.run && exit.at === reported.at)) return
    reported = exit
    if (machine.view().stage === 'verifying') spawn(() => progress.exited(exit.reason).then(() => undefined))
    input({ type: 'exited', exit })
  }

  const followState = (state: SharedLayerState['state']): void => {
    const exit = driver.state().lastExit
    // A program that is not restarted may have ended before its verification began.
    if (state === 'verifying' && exit?.isFinal) spawn(async () => ({ type: 'exited', exit }))
    // A release may have been staged for a rollout that ended before this host's turn.
    if ((state === 'running' || state === 'empty') && shared.intent === null && machine.view().wanted === null)
      driver.names?.release().catch(err => log.debug({ err, layer }, "cannot give up a staged release's names"))
  }

  /** The slot last made permanent with `driver.settle()`, remembered to avoid repeating the call. */
  let settled: string | undefined

  const perform = (effect: ReplacementEffect): void => {
    switch (effect.type) {
      case 'wakeAt':
        return wakeTimer.set(effect.at)
      case 'state': {
        const { state, reason } = effect
        shared.state = state
        progress.entered(state, reason)
        log.info({ layer, state, token: machine.view().token ?? undefined, reason }, `layer ${layer}: ${reason}`)
        followState(state)
        return host.onChange()
      }
      default:
        return spawn(() => steps.perform(effect, machine.view()))
    }
  }

  return {
    ...createLayerView(init, shared, { machine, staging, progress }),
    start() {
      isStarted = true
      hostLock.whenWanted(layer, () => input({ type: 'lock-wanted' }))
      let outdated: string | undefined
      driver.onHealth(() => {
        if (outdated !== driver.settings().outdated) {
          outdated = driver.settings().outdated
          checkTaints()
        }
        const health = judge()
        reportExit()
        host.onHealth()
        host.onChange()
        // The driver normally makes a slot permanent when the permit is released. A first install has no permit, so
        // make its slot permanent as soon as the layer is healthy.
        const { slot } = driver.current()
        if (health !== 'passing' || shared.intent !== null || slot === undefined || slot === settled) return
        spawn(async () => {
          await driver.settle()
          settled = slot
          return undefined
        })
      })
      audit.activatedBeforeRestart()
      // A second instance has no permit if the intent was lost with a damaged file.
      if (shared.intent === null && driver.overlap?.candidate() !== undefined)
        spawn(() => driver.settle().then(() => undefined))
      input({ type: 'wake' })
      checkTaints()
    },
    async stop() {
      wakeTimer.cancel()
      taintTimer.cancel()
      await stop()
    },
    leave: () => input({ type: 'leaving' }),
    observe({ value, plans, host: labels, standIn }) {
      const app = appState(value, layer, plans)
      const plan = app.plan === null ? undefined : plans(app.plan)
      const isNew = plan?.id !== shared.plan?.id
      Object.assign(shared, { value, plan, planOf: plans })
      if (isNew) {
        progress.reset()
        input({ type: 'reinstall', reinstall: reinstallOfLayer(driver, restartPlanOf(plan, layer), now()) })
      }
      consentChanged()
      const rosterId = init.members.inheritedPosition(plan) ?? (plan && standIn?.(app, plan.body))
      shared.position = rosterId === undefined ? {} : { seat: rosterId }
      input({ type: 'ledger', value, plans, host: labels, rosterId })
    },
    taintsChanged: checkTaints,
    consentChanged,
    siblingsChanged,
    siblingsHealthChanged: judgeSystem,
    releaseOrphaned(permit) {
      if (hostLock.take(layer, permit.app === undefined ? 'exclusive' : 'shared') === undefined)
        input({ type: 'forgotten', permit })
    },
    async evict(reason) {
      if (!init.strategy.isRemovable) return
      if (driver.current().digest === undefined) return input({ type: 'removed' })
      const result = await activation.remove(reason)
      if (result.type === 'remove-failed') throw new FleetError('unavailable', `cannot stop ${layer}: ${result.reason}`)
      input(result)
      perform({ type: 'state', state: 'empty', reason: `stopped: ${reason}` })
    },
    async drain(signal) {
      const { digest } = driver.current()
      // If this layer is updated by replacing the whole host, the host serves traffic even when fleetd does not know
      // its image. It must therefore still be drained.
      if (digest === undefined && driver.surge !== undefined) return driver.drainHost(signal)
      return digest === undefined ? { answer: 'ok', reason: 'nothing is installed yet' } : driver.drain(digest, signal)
    },
    undrain: signal => driver.undrain(signal),
  }
}

import { type DrainView, FleetError } from '../../../protocol/index.ts'
import {
  createDrain,
  type DrainEffect,
  type DrainInput,
  isWrittenOff,
  type LedgerValue,
  newestRollout,
} from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { createWakeTimer } from '../../base/wake-timer.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import { refusalError } from '../../ledger/client/refusal-error.ts'
import { createEffectRunner } from '../effect-runner.ts'
import { HOST, type HostLock } from '../host-lock.ts'
import type { Layer } from '../layer/layer.ts'
import { DRAIN_FILE, type DrainStepsInit, openDrainSteps } from './drain-steps.ts'
import { type HostPermits, unhealthyLayer } from './host-permits.ts'

/** How long an operator's request waits for the ledger. */
const LEDGER_TIMEOUT_MS = 8_000

/** Takes the whole host out of service on an operator's order (`fleetctl node drain`). */
export interface Drains {
  /** Continues a drain that was in progress before the daemon restarted. */
  start(): void
  /** Resolves once the host holds a permit and starts to drain. Throws `refused`, `conflict` or `no-quorum`. */
  drain(reason: string, by: string, signal: AbortSignal, withData?: boolean): Promise<void>
  /** Starts to return the host to service. Throws `conflict` if it is not drained. */
  undrain(by: string): void
  /** Null while the host is in service. */
  report(): DrainView | null
  /** Returns why the last drain failed, or an empty string if there was no failure. */
  failure(): string
  /** Whether the host's services are withdrawn from discovery. */
  isQuiet(): boolean
  /** Passes a cached value of the group's ledger to the drain state machine. */
  observe(value: LedgerValue): void
  /**
   * Releases the drain permit when the host leaves the fleet. If the host rejoins, it stays drained and takes a new
   * permit.
   */
  leave(signal: AbortSignal): Promise<void>
  stop(): Promise<void>
}

export interface DrainsInit extends DrainStepsInit {
  readonly permits: HostPermits
  readonly hostLock: HostLock
  readonly layers: readonly Layer[]
  /** Called when the result of `report` or `isQuiet` has changed. */
  readonly onChange: () => void
}

/** Creates the drain manager from its stored state. Throws `corrupt` if that state cannot be read. */
export async function createDrains(context: NodeContext, init: DrainsInit): Promise<Drains> {
  const { dataDir, audit, now, random, log } = context
  const { permits, hostLock, layers } = init
  const node = context.network.self
  const steps = await openDrainSteps(context, init)
  const before = steps.stored
  const machine = createDrain({ node, intent: before, random })
  const effects = createEffectRunner(
    (next: DrainInput) => input(next),
    err => log.error({ err }, 'unexpected error in a drain step'),
  )
  const { spawn } = effects
  const wakeTimer = createWakeTimer(now, () => input({ type: 'wake' }))
  let reported = 'false undefined'
  let failure = ''
  let renewing = false
  let isLeaving = false
  /** Stays set until the next drain begins, because the first ledger values after a start may be older than the drain. */
  let isForgotten = dataDir.damage.hasLost(`state/${DRAIN_FILE}`)
  if (before !== null) hostLock.resume(HOST)

  const input = (next: DrainInput): void => {
    if (effects.signal.aborted) return
    for (const effect of machine.step(now(), next)) perform(effect)
    const { intent, asking, quiet } = machine.view()
    if (intent === null && !asking) hostLock.end(HOST)
    else isForgotten = false
    if (intent !== null) failure = intent.failure
    // Call `onChange` only if the state differs, because each call is gossiped to the whole fleet.
    const summary = `${quiet} ${intent?.reason}`
    if (summary !== reported) init.onChange()
    reported = summary
  }

  const perform = (effect: DrainEffect): void => {
    switch (effect.type) {
      case 'wakeAt':
        return wakeTimer.set(effect.at)
      case 'ask-permit':
        // Nothing to do here: the `drain` method requests the permit, so that the operator gets the outcome.
        return
      case 'persist':
        return spawn(() => steps.persist(effect.intent))
      case 'leave':
        return spawn(() => steps.leave(effects.signal))
      case 'return':
        return spawn(() => steps.comeBack(effects.signal))
      case 'check-health': {
        const unhealthy = unhealthyLayer(layers)
        const reason = unhealthy === undefined ? '' : `layer ${unhealthy.name}: ${unhealthy.health().reason}`
        return spawn(async () => ({ type: 'looked', well: unhealthy === undefined, reason }))
      }
      case 'release':
        return spawn(() => release(effect.token))
      default:
        return effect satisfies never
    }
  }

  const release = async (token: number): Promise<DrainInput> => {
    log.info({ token, event: 'disrupt-end' }, `the host is in service again, releasing permit ${token}`)
    const { gone, answer } = await permits.release(token, 'the host is in service again', effects.signal)
    const reason = answer.type === 'no-quorum' ? answer.reason : answer.type === 'refused' ? answer.refusal.reason : ''
    return { type: 'released', gone, reason }
  }

  const logAndAudit = (by: string, text: string, state: 'on' | 'over'): void => {
    log.warn({ state }, text)
    audit.note({ kind: 'drain', subject: 'host', by, text, detail: { state } })
  }

  return {
    start: () => input({ type: 'wake' }),
    async drain(reason, by, signal, withData = false) {
      const { intent, asking } = machine.view()
      if (intent?.act === 'release')
        throw new FleetError(
          'conflict',
          `the host cannot be drained now: it is returning to service and is releasing permit ${intent.token}; try again`,
        )
      if (intent !== null && withData)
        throw new FleetError('conflict', 'the host is already drained; undrain it before you move its data')
      if (intent !== null) return input({ type: 'drain', reason, by })
      const other = asking ? 'another drain request is already in progress' : hostLock.take(HOST)
      if (other !== undefined) throw new FleetError('conflict', `the host cannot be drained now: ${other}; try again`)
      input({ type: 'drain', reason, by })
      try {
        const limit = timeLimit(LEDGER_TIMEOUT_MS, signal, effects.signal)
        const { permit, answer } = await permits.take({ drain: true }, limit)
        if (permit !== undefined && permits.covers(permit)) {
          steps.begin(withData)
          input({ type: 'granted', permit })
          return logAndAudit(by, `the host is drained: ${reason}`, 'on')
        }
        if (answer.type === 'no-quorum')
          throw new FleetError('no-quorum', `the host cannot be drained: ${answer.reason}`)
        if (permit !== undefined) {
          // The permit does not cover every app. Report it as not granted, so that the state machine finds an unwanted
          // permit in the ledger and releases it.
          input({ type: 'not-granted' })
          input({ type: 'ledger', value: answer.value })
          throw new FleetError(
            'conflict',
            'the host cannot be drained: an app was deployed to it just as the drain was starting; try again',
          )
        }
        if (answer.type === 'refused')
          throw refusalError('the host cannot be drained', answer.refusal, newestRollout(answer.value))
        throw new FleetError(
          'conflict',
          'the host cannot be drained: it was not granted a permit to go out of service; try again',
        )
      } finally {
        input({ type: 'not-granted' })
      }
    },
    undrain(by) {
      const { intent } = machine.view()
      if (intent === null) throw new FleetError('conflict', 'cannot undrain the host: it is not drained')
      if (intent.act !== 'leave' && intent.act !== 'stay') return
      input({ type: 'undrain' })
      logAndAudit(by, 'the host is returning to service', 'over')
    },
    report() {
      const { intent, waitingFor } = machine.view()
      return intent === null ? null : { ...intent, waitingFor: waitingFor || steps.waitingFor() }
    },
    failure: () => failure,
    isQuiet: () => machine.view().quiet && !steps.isServing(),
    observe(value) {
      const held = value.permits.find(permit => permit.node === node)
      // The drain's state file was lost, so restore the drain from its permit. Releasing the permit would make a
      // drained host count as serving.
      if (isForgotten && held?.kind === 'drain' && machine.view().intent === null) {
        hostLock.resume(HOST)
        input({
          type: 'drain',
          reason: 'the original reason is unknown because the record of this drain was lost',
          by: '',
        })
        input({ type: 'granted', permit: held })
      }
      input({ type: 'ledger', value })
      const { intent } = machine.view()
      const stays = intent?.act === 'leave' || intent?.act === 'stay'
      const isUnrecorded = held === undefined ? !isWrittenOff(value, node) : held.kind === 'recover'
      if (!isUnrecorded || !stays || renewing || isLeaving) return
      // This host is drained, but its drain permit was lost in a ledger recovery, or when it left the fleet or its
      // group. Take a new one, or rollouts would wait for this host.
      renewing = true
      spawn(async () => {
        const limit = timeLimit(LEDGER_TIMEOUT_MS, effects.signal)
        const { permit } = await permits.take({ drain: true, renew: true }, limit).finally(() => {
          renewing = false
        })
        return permit && { type: 'renewed', permit }
      })
    },
    async leave(signal) {
      isLeaving = true
      const { intent } = machine.view()
      if (intent !== null) await permits.release(intent.token, 'the host is leaving the fleet', signal)
    },
    async stop() {
      wakeTimer.cancel()
      await effects.stop()
    },
  }
}

/** Describes a drain for `fleetctl explain`. */
export function drainText({ act, token, since, reason, failure, waitingFor }: DrainView): string {
  const why = `${reason} (permit ${token}, since ${new Date(since).toISOString()})`
  const waits = waitingFor === '' ? '' : `; ${waitingFor}`
  switch (act) {
    case 'leave':
      return `the host is being drained: ${why}${waits}`
    case 'stay':
      return `the host is drained: ${why}; rollouts skip it, and it catches up once it is undrained${waits}`
    case 'return':
    case 'release':
      return `the host is returning to service after being drained: ${why}${failure === '' ? '' : `; ${failure}`}${waits}`
    default:
      return act satisfies never
  }
}

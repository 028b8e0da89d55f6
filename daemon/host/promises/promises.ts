import type { Logger } from 'pino'
import * as z from 'zod'
import {
  decode,
  encode,
  FleetError,
  LIMITS,
  type Millis,
  type PromiseReport,
  serviceName,
  toFleetError,
} from '../../../protocol/index.ts'
import {
  createPromise,
  type PromiseEffect,
  type PromiseInput,
  type PromiseMachine,
  type PromiseMemory,
  promiseMemorySchema,
} from '../../../rollout/index.ts'
import type { DataDir } from '../../base/state/index.ts'
import { createWakeTimer, type WakeTimer } from '../../base/wake-timer.ts'
import type { Audit } from '../../cluster/audit/index.ts'
import { type Checks, createChecks } from '../drivers/checks/checks.ts'
import { runHook } from '../drivers/hooks.ts'
import type { PromisesConfig } from './config.ts'

const FILE = 'promises'
const fileSchema = z.record(serviceName, promiseMemorySchema)

export interface HostPromises {
  /** Returns the state of each host promise for the health report. Undefined if none is configured. */
  states(): readonly PromiseReport[] | undefined
  /**
   * Records an externally reported result for a host promise with a `ttl`. A null `problem` means healthy. Throws
   * `not-found` for an unknown promise, or `refused` if the promise has its own check.
   */
  report(name: string, problem: string | null): void
  /** Re-evaluates which host promises are suspended. Call it when a layer changes. */
  reconsider(): void
  /** The number of repairs since this daemon started. */
  repairs(): number
  /** Starts the checks. `onChange` is not called before this. */
  start(): void
  /** Stops all checks and repairs, and saves the history. */
  stop(): Promise<void>
}

export interface HostPromisesInit {
  readonly config: PromisesConfig
  readonly store: Pick<DataDir, 'readFile' | 'writeDurably'>
  /**
   * Returns why a layer's host promises are not being enforced, or null if they are. Pass undefined for promises
   * without a layer.
   */
  suspended(layer: string | undefined): string | null
  /** Taints the layer's slot, so that it is reinstalled. */
  replace(layer: string, reason: string): Promise<void>
  /** The directory and environment of checks and repairs. */
  readonly setting: { readonly cwd: string; readonly env: Readonly<Record<string, string>> }
  readonly audit: Pick<Audit, 'note' | 'flushed'>
  onChange(): void
  readonly now: () => Millis
  readonly log: Logger
}

interface TrackedPromise {
  readonly name: string
  readonly config: PromisesConfig[string]
  readonly machine: PromiseMachine
  readonly checks: Checks | undefined
  suspended: string | null
  readonly timer: WakeTimer
  /** Cancels the running repair. */
  repairing: AbortController | undefined
}

/** Creates the service that checks and repairs host promises. Throws `corrupt` if the stored history is damaged. */
export async function createHostPromises(init: HostPromisesInit): Promise<HostPromises> {
  const { config, store, audit, setting, now, log } = init
  const running = new Set<Promise<void>>()
  let repairs = 0
  let stopped = true
  const remembered = Object.keys(config).length === 0 ? {} : await load(init)

  const promises = Object.entries(config).map(([name, config]): TrackedPromise => {
    const { ttl, repair, replace } = config
    const kind = config.http !== undefined ? 'http' : config.tcp !== undefined ? 'tcp' : 'exec'
    const checkConfigs = ttl === undefined ? [{ ...config, name: kind, keepsInterval: true } as const] : []
    const checks =
      checkConfigs.length === 0
        ? undefined
        : createChecks(checkConfigs, () => input(promise, { type: 'seen', ...checks!.health() }))
    const machine = createPromise({ ttl, repair, replace }, now(), remembered[name])
    const timer = createWakeTimer(now, () => input(promise, { type: 'wake' }), { unref: true })
    const promise: TrackedPromise = {
      name,
      config,
      machine,
      checks,
      suspended: null,
      timer,
      repairing: undefined,
    }
    return promise
  })

  const input = (promise: TrackedPromise, next: PromiseInput): void => {
    if (stopped) return
    let saved: Promise<void> = Promise.resolve()
    for (const effect of promise.machine.step(now(), next)) {
      if (effect.type === 'save') saved = save()
      else perform(promise, effect, saved)
    }
  }

  const save = (): Promise<void> =>
    store
      .writeDurably(FILE, encode(Object.fromEntries(promises.map(({ name, machine }) => [name, machine.memory()]))))
      // A failed save must not block the repair, which may be meant to fix a full disk.
      .catch(error =>
        log.warn({ reason: toFleetError(error).message }, 'failed to save the history of promises (host checks)'),
      )

  const note = (
    { name, config }: TrackedPromise,
    kind: 'promise' | 'repair',
    text: string,
    detail: object = {},
  ): void =>
    audit.note({
      kind,
      subject: name,
      text: text.slice(0, 1024),
      detail: { promise: name, ...(config.layer === undefined ? {} : { layer: config.layer }), ...detail },
    })

  const own = (work: Promise<void>): void => {
    const owned = work
      .catch(error => log.error({ err: error }, 'unexpected error while repairing a failed promise (host check)'))
      .finally(() => running.delete(owned))
    running.add(owned)
  }

  const perform = (
    promise: TrackedPromise,
    effect: Exclude<PromiseEffect, { type: 'save' }>,
    saved: Promise<void>,
  ): void => {
    const { name } = promise
    switch (effect.type) {
      case 'wakeAt':
        return promise.timer.set(effect.at)
      case 'changed':
        return init.onChange()
      case 'repair':
        promise.repairing = new AbortController()
        return own(repair(promise, effect, promise.repairing.signal, saved))
      case 'cancel':
        return promise.repairing?.abort(effect.reason)
      case 'broken':
        log.warn({ promise: name, reason: effect.reason }, `promise ${name} is broken: ${effect.reason}`)
        return note(promise, 'promise', `promise ${name} is broken: ${effect.reason}`, { state: 'broken' })
      case 'mended': {
        const since = new Date(effect.keptSince).toISOString()
        const text = `promise ${name} has recovered; it has been healthy since ${since}`
        log.info({ promise: name }, text)
        return note(promise, 'promise', text, { state: 'over' })
      }
      case 'exhausted': {
        const tried = effect.attempts === 0 ? '' : `; ${effect.attempts} repairs did not help`
        const reason = `promise ${name} is broken: ${effect.reason}${tried}`
        if (effect.replace) return own(replace(promise, reason.slice(0, 1024)))
        const text = `${reason}; giving up`
        log.error({ promise: name }, text)
        return note(promise, 'promise', text, { state: 'broken' })
      }
      default:
        return effect satisfies never
    }
  }

  const replace = async (promise: TrackedPromise, reason: string): Promise<void> => {
    try {
      await init.replace(promise.config.layer!, reason)
    } catch (error) {
      const why = toFleetError(error).message
      log.error({ promise: promise.name }, `${reason}; failed to mark its layer for reinstallation, will retry: ${why}`)
      input(promise, { type: 'not-replaced' })
    }
  }

  const repair = async (
    promise: TrackedPromise,
    { attempt, reason }: { attempt: number; reason: string },
    signal: AbortSignal,
    saved: Promise<void>,
  ): Promise<void> => {
    const { name, config } = promise
    const { run: command, timeout, attempts } = config.repair!
    const which = `repair attempt ${attempt} of ${attempts} for promise ${name}`
    repairs += 1
    note(promise, 'repair', `${which} started (${reason}): ${command}`, { state: 'begun' })
    // Flush the attempt count and the audit entry to disk first, because the repair may take the host down.
    await saved
    await audit.flushed().catch(() => undefined)
    const { answer, reason: end, output } = await runHook({ command, ...setting, timeout, signal })
    const how = signal.aborted ? `was cancelled: ${signal.reason}` : `finished: ${end}`
    log[answer === 'ok' ? 'info' : 'warn']({ promise: name, attempt, output }, `${which} ${how}`)
    note(promise, 'repair', `${which} ${how}`, { state: answer, output: output.trimEnd().slice(-512) })
    promise.repairing = undefined
    input(promise, { type: 'repaired' })
  }

  const reconsider = (): void => {
    if (stopped) return
    for (const promise of promises) {
      const reason = init.suspended(promise.config.layer)
      if (reason === promise.suspended) continue
      promise.suspended = reason
      if (reason === null) promise.checks?.reset(setting)
      input(promise, { type: 'suspended', reason })
    }
  }

  return {
    states: () =>
      promises.length === 0 ? undefined : promises.map(({ name, machine }) => ({ name, ...machine.status() })),
    report(name, problem) {
      const promise = promises.find(each => each.name === name)
      if (promise === undefined) {
        const others = promises.map(each => each.name).join(', ') || 'none'
        throw new FleetError(
          'not-found',
          `this host has no promise (host check) named ${name}; its promises are: ${others}`,
        )
      }
      if (promise.checks !== undefined)
        throw new FleetError(
          'refused',
          `cannot report a status for promise ${name}: it has its own check, which fleetd runs to set the status; you can report only on promises configured with a ttl`,
        )
      input(promise, { type: 'reported', problem })
    },
    reconsider,
    repairs: () => repairs,
    start() {
      stopped = false
      reconsider()
      for (const promise of promises) {
        promise.checks?.reset(setting)
        input(promise, { type: 'wake' })
      }
    },
    async stop() {
      if (stopped) return
      stopped = true
      for (const { checks, repairing, timer } of promises) {
        checks?.stop()
        repairing?.abort('fleetd is stopping')
        timer.cancel()
      }
      await Promise.all(running)
      if (promises.length > 0) await save()
    },
  }
}

/** Loads the history of the host promises. Returns an empty history if another version wrote an unknown format. */
async function load({ store, log }: HostPromisesInit): Promise<Readonly<Record<string, PromiseMemory>>> {
  const bytes = await store.readFile(FILE)
  if (bytes === undefined) return {}
  const found = fileSchema.safeParse(decode(bytes, LIMITS.rpcMessage))
  if (!found.success) log.warn({}, 'cannot read the history of promises (host checks); starting a new one')
  return found.data ?? {}
}

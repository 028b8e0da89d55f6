import type { Logger } from 'pino'
import * as z from 'zod'
import {
  decode,
  encode,
  FleetError,
  LIMITS,
  type Millis,
  type PromiseVitals,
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
import type { Audit } from '../../cluster/audit/index.ts'
import { type Checks, createChecks } from '../drivers/checks.ts'
import { runHook } from '../drivers/hooks.ts'
import type { PromisesConfig } from './config.ts'

const FILE = 'promises'
const fileSchema = z.record(serviceName, promiseMemorySchema)

export interface Promises {
  /** As the vitals tell it; undefined where there is none. */
  states(): readonly PromiseVitals[] | undefined
  /** Somebody reports in for a promise with a `ttl`; `problem` null: all is well. Throws `not-found`, or `refused` for one that a check looks after. */
  report(name: string, problem: string | null): void
  /** A layer of this host has changed. */
  reconsider(): void
  /** Repairs since this daemon was started. */
  repairs(): number
  /** Begins to look; `onChange` is not called before. */
  start(): void
  /** Ends every look and repair, and writes down what was counted. */
  stop(): Promise<void>
}

export interface PromisesInit {
  readonly config: PromisesConfig
  readonly store: Pick<DataDir, 'readFile' | 'writeDurably'>
  /** Why nobody holds the host to a promise of this layer, or of none, at this moment; null: it has to be kept. */
  suspended(layer: string | undefined): string | null
  /** Marks what the layer runs, so that it is put in place afresh. */
  replace(layer: string, reason: string): Promise<void>
  /** Where and with what commands run. */
  readonly setting: { readonly cwd: string; readonly env: Readonly<Record<string, string>> }
  readonly audit: Pick<Audit, 'note' | 'flushed'>
  onChange(): void
  readonly now: () => Millis
  readonly log: Logger
}

interface Kept {
  readonly name: string
  readonly config: PromisesConfig[string]
  readonly machine: PromiseMachine
  readonly checks: Checks | undefined
  suspended: string | null
  timer: NodeJS.Timeout | undefined
  /** Of the repair that runs. */
  repairing: AbortController | undefined
}

/** Throws `corrupt` where what was counted is damaged on the disk. */
export async function createPromises(init: PromisesInit): Promise<Promises> {
  const { config, store, audit, setting, now, log } = init
  const running = new Set<Promise<void>>()
  let repairs = 0
  let stopped = true
  const remembered = Object.keys(config).length === 0 ? {} : await load(init)

  const promises = Object.entries(config).map(([name, config]): Kept => {
    const { ttl, repair, replace } = config
    const kind = config.http !== undefined ? 'http' : config.tcp !== undefined ? 'tcp' : 'exec'
    const looks = ttl === undefined ? [{ ...config, name: kind }] : []
    const checks =
      looks.length === 0 ? undefined : createChecks(looks, () => input(promise, { type: 'seen', ...checks!.health() }))
    const machine = createPromise({ ttl, repair, replace }, now(), remembered[name])
    const promise: Kept = { name, config, machine, checks, suspended: null, timer: undefined, repairing: undefined }
    return promise
  })

  const input = (promise: Kept, next: PromiseInput): void => {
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
      // A full disk may be the very thing that is to be repaired.
      .catch(error => log.warn({ reason: toFleetError(error).message }, 'how promises were kept could not be written'))

  const note = ({ name, config }: Kept, kind: 'promise' | 'repair', text: string, detail: object = {}): void =>
    audit.note({
      kind,
      subject: name,
      text: text.slice(0, 1024),
      detail: { promise: name, ...(config.layer === undefined ? {} : { layer: config.layer }), ...detail },
    })

  const own = (work: Promise<void>): void => {
    const owned = work
      .catch(error => log.error({ err: error }, 'a promise could not be looked after as it should'))
      .finally(() => running.delete(owned))
    running.add(owned)
  }

  const perform = (promise: Kept, effect: Exclude<PromiseEffect, { type: 'save' }>, saved: Promise<void>): void => {
    const { name } = promise
    switch (effect.type) {
      case 'wakeAt':
        clearTimeout(promise.timer)
        promise.timer = setTimeout(() => input(promise, { type: 'wake' }), Math.max(0, effect.at - now())).unref()
        return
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
        const text = `promise ${name} is kept again since ${since}`
        log.info({ promise: name }, text)
        return note(promise, 'promise', text, { state: 'over' })
      }
      case 'exhausted': {
        const tried = effect.attempts === 0 ? '' : `; ${effect.attempts} repairs did not help`
        const reason = `promise ${name} is broken: ${effect.reason}${tried}`
        if (effect.replace) return own(replace(promise, reason.slice(0, 1024)))
        const text = `${reason}, and nothing more is tried`
        log.error({ promise: name }, text)
        return note(promise, 'promise', text, { state: 'broken' })
      }
      default:
        return effect satisfies never
    }
  }

  const replace = async (promise: Kept, reason: string): Promise<void> => {
    try {
      await init.replace(promise.config.layer!, reason)
    } catch (error) {
      const why = toFleetError(error).message
      log.error(
        { promise: promise.name },
        `${reason}; its slot could not be marked to be replaced, which is tried again: ${why}`,
      )
      input(promise, { type: 'not-replaced' })
    }
  }

  const repair = async (
    promise: Kept,
    { attempt, reason }: { attempt: number; reason: string },
    signal: AbortSignal,
    saved: Promise<void>,
  ): Promise<void> => {
    const { name, config } = promise
    const { run: command, timeout, attempts } = config.repair!
    const which = `repair ${attempt} of ${attempts} of promise ${name}`
    repairs += 1
    note(promise, 'repair', `${which} begins (${reason}): ${command}`, { state: 'begun' })
    // Both are on the disk before it begins: it may take the host down with it.
    await saved
    await audit.flushed().catch(() => undefined)
    const { answer, reason: end, output } = await runHook({ command, ...setting, timeout, signal })
    const how = signal.aborted ? `is broken off: ${signal.reason}` : `has ended: ${end}`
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
      promises.length === 0 ? undefined : promises.map(({ name, machine }) => ({ name, ...machine.vitals() })),
    report(name, problem) {
      const promise = promises.find(each => each.name === name)
      if (promise === undefined) {
        const others = promises.map(each => each.name).join(', ') || 'none'
        throw new FleetError('not-found', `this host has no promise ${name}; its promises are: ${others}`)
      }
      if (promise.checks !== undefined)
        throw new FleetError('refused', `promise ${name} has a check of its own; only one with a ttl is reported on`)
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
        repairing?.abort('fleetd stops')
        clearTimeout(timer)
      }
      await Promise.all(running)
      if (promises.length > 0) await save()
    },
  }
}

/** What is remembered of the promises of the last start. What another version wrote and this one cannot read is counted anew. */
async function load({ store, log }: PromisesInit): Promise<Readonly<Record<string, PromiseMemory>>> {
  const bytes = await store.readFile(FILE)
  if (bytes === undefined) return {}
  const found = fileSchema.safeParse(decode(bytes, LIMITS.rpcMessage))
  if (!found.success) log.warn({}, 'how promises were kept before cannot be read; it is counted anew')
  return found.data ?? {}
}

import type { Logger } from 'pino'
import * as z from 'zod'
import {
  type DrainView,
  decode,
  encode,
  FleetError,
  fields,
  LIMITS,
  type Millis,
  type NodeId,
  type Random,
  toFleetError,
} from '../../protocol/index.ts'
import {
  createDrain,
  type DrainEffect,
  type DrainInput,
  type DrainIntent,
  type LedgerValue,
} from '../../rollout/index.ts'
import type { DataDir } from '../base/state/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { Noting } from '../cluster/audit/index.ts'
import type { HookAnswer } from '../host/drivers/index.ts'
import { refusalError } from '../ledger/refusal-error.ts'
import { HOST, type Turns } from './host-lock.ts'
import { type HostPermits, unwellLayer } from './host-permits.ts'
import type { Layer } from './layer.ts'

const FILE = 'drain'
/** How long the ledger may take to answer an operator who waits for it. Milliseconds. */
const PATIENCE = 8_000

const intentSchema: z.ZodType<DrainIntent | null> = z
  .object({
    act: z.enum(['leave', 'stay', 'return', 'release']),
    token: fields.counter,
    since: fields.time,
    reason: z.string(),
    by: z.string(),
    failure: z.string(),
  })
  .nullable()

/** This host out of service as a whole, because an operator says so. */
export interface Drains {
  /** Goes on where the life of the daemon before this one was. */
  start(): void
  /** Resolves once the host holds a permit, and is on its way out of service. Throws `refused`, `conflict` or `no-quorum` when it gets none. */
  drain(reason: string, by: string, signal: AbortSignal): Promise<void>
  /** On its way back. Throws `conflict` where it is not drained. */
  undrain(by: string): void
  /** Null while it is in service. */
  report(): DrainView | null
  /** What went wrong with the last one; '' where nothing did. */
  failure(): string
  /** Nobody is to be sent to what this host offers. */
  isQuiet(): boolean
  /** The ledger of its group is known to say this. */
  observe(value: LedgerValue): void
  stop(): Promise<void>
}

export interface DrainsInit {
  readonly node: NodeId
  readonly store: Pick<DataDir, 'readFile' | 'writeDurably'>
  readonly permits: HostPermits
  readonly turns: Turns
  readonly layers: readonly Layer[]
  /** Resolves when nobody is sent to what the host offers any more. */
  readonly quiesce: (signal: AbortSignal) => Promise<void>
  /** What `report` or `isQuiet` say has changed. */
  readonly onChange: () => void
  readonly note: Noting
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
}

/** Throws `corrupt` where what is on disk cannot be read. */
export async function createDrains(init: DrainsInit): Promise<Drains> {
  const { node, store, permits, turns, layers, note, now, log } = init
  const bytes = await store.readFile(FILE)
  const before = bytes === undefined ? null : intentSchema.parse(decode(bytes, LIMITS.record))
  const machine = createDrain({ node, intent: before, random: init.random })
  const stopping = new AbortController()
  const running = new Set<Promise<void>>()
  let timer: NodeJS.Timeout | undefined
  let writes: Promise<void> = Promise.resolve()
  let told = 'false undefined'
  let failure = ''
  let claiming = false
  if (before !== null) turns.resume(HOST)

  const input = (next: DrainInput): void => {
    if (stopping.signal.aborted) return
    for (const effect of machine.step(now(), next)) perform(effect)
    const { intent, asking, quiet } = machine.view()
    if (intent === null && !asking) turns.end(HOST)
    if (intent !== null) failure = intent.failure
    // Whatever is told of a change is told to everybody.
    const says = `${quiet} ${intent?.reason}`
    if (says !== told) init.onChange()
    told = says
  }
  /** Carries one effect out and owns the promise until it has ended. */
  const own = (work: () => Promise<DrainInput | undefined>): void => {
    const task = work().then(
      result => {
        if (result !== undefined) input(result)
      },
      error => {
        if (!stopping.signal.aborted) log.error({ err: error }, 'a step of a drain failed in a way that it should not')
      },
    )
    const owned = task.finally(() => running.delete(owned))
    running.add(owned)
  }

  const perform = (effect: DrainEffect): void => {
    switch (effect.type) {
      case 'wakeAt':
        clearTimeout(timer)
        timer = setTimeout(() => input({ type: 'wake' }), Math.max(0, effect.at - now()))
        return
      case 'ask-permit':
        // By `drain`, where an operator waits for what comes of it.
        return
      case 'persist':
        return own(() => persist(effect.intent))
      case 'leave':
        return own(async () => ({ type: 'left', ...(await leave()) }))
      case 'return':
        return own(comeBack)
      case 'look': {
        const unwell = unwellLayer(layers)
        const reason = unwell === undefined ? '' : `layer ${unwell.name}: ${unwell.health().reason}`
        return own(async () => ({ type: 'looked', well: unwell === undefined, reason }))
      }
      case 'release':
        return own(() => release(effect.token))
      default:
        return effect satisfies never
    }
  }

  const persist = async (intent: DrainIntent | null): Promise<DrainInput | undefined> => {
    // One file: what was asked for last is to be what stays.
    const write = writes.then(() => store.writeDurably(FILE, encode(intent)))
    writes = write.catch(() => undefined)
    try {
      await write
      return intent === null ? undefined : { type: 'persisted' }
    } catch (error) {
      log.error({ err: error }, 'what this host is drained for could not be written')
      return intent === null ? undefined : { type: 'not-persisted', reason: toFleetError(error).message }
    }
  }

  /** Layers that are in service again while others are not: to start their programs once more would help nobody. */
  const back = new Set<Layer>()
  const leave = async (): Promise<HookAnswer> => {
    back.clear()
    const { token, reason } = machine.view().intent!
    log.info({ token, event: 'disrupt-begin' }, `the host is drained: ${reason}`)
    await init.quiesce(stopping.signal)
    const answers = await Promise.all(layers.map(layer => layer.drain(stopping.signal)))
    const bad = answers.findIndex(({ answer }) => answer === 'failed')
    const at = bad >= 0 ? bad : answers.findIndex(({ answer }) => answer === 'busy')
    if (at < 0) return { answer: 'ok', reason: '' }
    return { answer: answers[at]!.answer, reason: `layer ${layers[at]!.name}: ${answers[at]!.reason}` }
  }

  const comeBack = async (): Promise<DrainInput> => {
    try {
      const returning = layers.map(async layer => {
        if (back.has(layer)) return
        await layer.undrain(stopping.signal)
        back.add(layer)
      })
      await Promise.all(returning)
      return { type: 'returned' }
    } catch (error) {
      return { type: 'return-failed', reason: toFleetError(error).message }
    }
  }

  const release = async (token: number): Promise<DrainInput> => {
    log.info({ token, event: 'disrupt-end' }, `the host is in service again, and permit ${token} goes back`)
    const { gone, answer } = await permits.giveBack(token, 'the host is in service again', stopping.signal)
    const reason = answer.type === 'no-quorum' ? answer.reason : answer.type === 'refused' ? answer.refusal.reason : ''
    return { type: 'released', gone, reason }
  }

  const say = (by: string, text: string, state: 'on' | 'over'): void => {
    log.warn({ state }, text)
    note({ kind: 'drain', subject: 'host', by, text, detail: { state } })
  }

  return {
    start: () => input({ type: 'wake' }),
    async drain(reason, by, signal) {
      const { intent, asking } = machine.view()
      if (intent?.act === 'release')
        throw new FleetError(
          'conflict',
          `the host is on its way back into service, and gives back permit ${intent.token}; ask again`,
        )
      if (intent !== null) return input({ type: 'drain', reason, by })
      const other = asking ? 'it is being drained already' : turns.take(HOST)
      if (other !== undefined) throw new FleetError('conflict', `the host cannot be drained now: ${other}; ask again`)
      input({ type: 'drain', reason, by })
      try {
        const limit = timeLimit(PATIENCE, signal, stopping.signal)
        const { permit, answer } = await permits.take({ drain: true }, limit)
        if (permit !== undefined) {
          input({ type: 'granted', permit })
          return say(by, `the host is drained: ${reason}`, 'on')
        }
        if (answer.type === 'no-quorum')
          throw new FleetError('no-quorum', `the host cannot be drained: ${answer.reason}`)
        if (answer.type === 'refused') throw refusalError('the host cannot be drained', answer.refusal, answer.value)
        throw new FleetError('conflict', 'no permit was granted; ask again')
      } finally {
        input({ type: 'not-granted' })
      }
    },
    undrain(by) {
      const { intent } = machine.view()
      if (intent === null) throw new FleetError('conflict', 'the host is not drained')
      if (intent.act !== 'leave' && intent.act !== 'stay') return
      input({ type: 'undrain' })
      say(by, 'the host goes back into service', 'over')
    },
    report() {
      const { intent, waitingFor } = machine.view()
      return intent === null ? null : { ...intent, waitingFor }
    },
    failure: () => failure,
    isQuiet: () => machine.view().quiet,
    observe(value) {
      input({ type: 'ledger', value })
      const held = value.permits.find(permit => permit.node === node)
      const { intent } = machine.view()
      const stays = intent?.act === 'leave' || intent?.act === 'stay'
      if (held?.kind !== 'recover' || !stays || claiming) return
      // Its ledger was recovered, and says no more why this host is out of service: rollouts would wait for it.
      claiming = true
      own(async () => {
        await permits.take({ drain: true, renew: true }, timeLimit(PATIENCE, stopping.signal)).finally(() => {
          claiming = false
        })
        return undefined
      })
    },
    async stop() {
      stopping.abort()
      clearTimeout(timer)
      await Promise.allSettled(running)
    },
  }
}

/** How a drained host stands, in a sentence. */
export function drainText({ act, token, since, reason, failure, waitingFor }: DrainView): string {
  const why = `${reason} (permit ${token}, since ${new Date(since).toISOString()})`
  const waits = waitingFor === '' ? '' : `; ${waitingFor}`
  switch (act) {
    case 'leave':
      return `it is being drained: ${why}${waits}`
    case 'stay':
      return `it is drained: ${why}; a rollout passes it over, and it follows once "fleetctl node undrain" has put it back into service${waits}`
    case 'return':
    case 'release':
      return `it is on its way back into service; it was drained: ${why}${failure === '' ? '' : `; ${failure}`}${waits}`
    default:
      return act satisfies never
  }
}

import * as z from 'zod'
import { decode, encode, fields, LIMITS, toFleetError } from '../../../protocol/index.ts'
import type { DrainInput, DrainIntent } from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Layer } from '../layer/layer.ts'
import type { Evacuation } from '../placement/evacuation.ts'

export const DRAIN_FILE = 'drain'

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
/**
 * Matches a drain file written before the host has stopped serving, while the drain waits for replicas to move.
 * `serving` is an extra field rather than a new `act`, so that an older fleetd, which ignores unknown fields, can still
 * read the file.
 */
const servingSchema = z.object({ serving: z.literal(true), withData: z.boolean().optional() })

/** Performs the drain state machine's effects on this host's disk, services and layers. */
export interface DrainSteps {
  /** The record of a drain in progress that was on disk at startup, or null if there was none. */
  readonly stored: DrainIntent | null
  /** Call when a host that is in service gets the permit for a drain. */
  begin(withData: boolean): void
  persist(intent: DrainIntent | null): Promise<DrainInput | undefined>
  /** Waits for replicas to move, then withdraws the services and runs the drain hooks. */
  leave(signal: AbortSignal): Promise<DrainInput>
  comeBack(signal: AbortSignal): Promise<DrainInput>
  /** Whether the host is still serving because the drain is waiting for its replicas to move. */
  isServing(): boolean
  /** Names the replicas that are moving; '' if none is. */
  waitingFor(): string
}

export interface DrainStepsInit {
  readonly layers: readonly Pick<Layer, 'name' | 'drain' | 'undrain'>[]
  readonly evacuation: Pick<Evacuation, 'pending' | 'beforeDrain' | 'moveData' | 'dataProgress'>
  /** Resolves when no client is directed to the host's services any more. */
  readonly quiesce: (signal: AbortSignal) => Promise<void>
  /** Called when the host stops serving. */
  readonly onChange: () => void
}

export async function openDrainSteps({ dataDir, log }: NodeContext, init: DrainStepsInit): Promise<DrainSteps> {
  const { layers, evacuation } = init
  const bytes = await dataDir.readFile(DRAIN_FILE)
  const record = bytes === undefined ? null : decode(bytes, LIMITS.record)
  let intent = intentSchema.parse(record)
  let isServing = servingSchema.safeParse(record).success
  let withData = servingSchema.safeParse(record).data?.withData === true
  let waiting: AbortController | undefined
  /** Layers that are already back in service, so that a retry for the others does not restart their programs. */
  const back = new Set<string>()
  const enqueueWrite = createSerialQueue()

  async function persist(next: DrainIntent | null): Promise<DrainInput | undefined> {
    intent = next
    if (next?.act !== 'leave') waiting?.abort()
    if (next === null) isServing = false
    try {
      const encoded = encode(isServing ? { ...next, serving: true, withData } : next)
      await enqueueWrite(() => dataDir.writeDurably(DRAIN_FILE, encoded))
      return next === null ? undefined : { type: 'persisted' }
    } catch (error) {
      log.error({ err: error }, 'failed to store the drain state')
      return next === null ? undefined : { type: 'not-persisted', reason: toFleetError(error).message }
    }
  }

  const moveData = (signal: AbortSignal): Promise<string | undefined> =>
    evacuation.moveData(signal).then(
      staying => (staying.length === 0 ? undefined : `no other host can take ${staying.join(', ')}`),
      error => toFleetError(error).message,
    )

  async function leave(signal: AbortSignal): Promise<DrainInput> {
    const { token, reason } = intent!
    if (isServing) {
      waiting = new AbortController()
      const interrupted = AbortSignal.any([signal, waiting.signal])
      const failure = withData ? await moveData(interrupted) : undefined
      if (failure !== undefined && !interrupted.aborted) return { type: 'left', answer: 'failed', reason: failure }
      await evacuation.beforeDrain(interrupted)
      if (interrupted.aborted) return { type: 'left', answer: 'busy', reason: 'the drain was interrupted' }
      isServing = false
      init.onChange()
      await persist(intent)
    }
    back.clear()
    log.info({ token, event: 'disrupt-begin' }, `draining the host: ${reason}`)
    await init.quiesce(signal)
    const answers = await Promise.all(layers.map(layer => layer.drain(signal)))
    const bad = answers.findIndex(({ answer }) => answer === 'failed')
    const at = bad >= 0 ? bad : answers.findIndex(({ answer }) => answer === 'busy')
    if (at < 0) return { type: 'left', answer: 'ok', reason: '' }
    return { type: 'left', answer: answers[at]!.answer, reason: `layer ${layers[at]!.name}: ${answers[at]!.reason}` }
  }

  async function comeBack(signal: AbortSignal): Promise<DrainInput> {
    try {
      const returning = layers.map(async layer => {
        if (isServing || back.has(layer.name)) return
        await layer.undrain(signal)
        back.add(layer.name)
      })
      await Promise.all(returning)
      return { type: 'returned' }
    } catch (error) {
      return { type: 'return-failed', reason: toFleetError(error).message }
    }
  }

  return {
    stored: intent,
    persist,
    leave,
    comeBack,
    begin(movesData) {
      withData = movesData
      isServing = withData || evacuation.pending().length > 0
    },
    isServing: () => isServing,
    waitingFor() {
      const ofData = withData ? evacuation.dataProgress().apps : []
      const apps = isServing && intent?.act === 'leave' ? [...ofData, ...evacuation.pending()] : []
      return apps.length === 0 ? '' : `moving ${apps.join(', ')} to other hosts first`
    },
  }
}

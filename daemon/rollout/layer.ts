import { isDeepStrictEqual } from 'node:util'
import {
  type Digest,
  type Health,
  type HostProgress,
  type LayerStatus,
  type Plan,
  type Statement,
  toFleetError,
} from '../../protocol/index.ts'
import {
  type Consent,
  createReplacement,
  type Intent,
  type LedgerValue,
  nextDue,
  type Permit,
  type ReplacementEffect,
  type ReplacementInput,
} from '../../rollout/index.ts'
import type { HookAnswer } from '../host/drivers/index.ts'
import { createExchange, forced } from './activate.ts'
import { createLayerNotes } from './layer-audit.ts'
import type { LayerInit, Standing } from './layer-init.ts'
import { createLayerLedger } from './layer-ledger.ts'
import { markOfLayer, restartPlanOf } from './layer-mark.ts'
import { createLayerProgress } from './layer-progress.ts'
import { createMarkedSlot } from './marked-slot.ts'
import { createStaging } from './staging.ts'

/** The longest that one timer sleeps: longer ones overflow, and clocks are set. */
const LOOK_AGAIN = 60 * 60_000
/** A clock that is ahead of the monotonic one by so much more than before was set, or its host slept. Milliseconds. */
const LEAP = 1_000

/** One layer of this host: its driver, and the replacement machine that says what the driver does when. */
export interface Layer {
  readonly name: string
  start(): void
  stop(): Promise<void>
  /** What the ledger is known to say; starts things and never grants. */
  observe(value: LedgerValue, plan: Statement<Plan> | undefined): void
  status(): LayerStatus
  health(): { health: Health; reason: string }
  explain(): string
  /** What it has done for its group's newest plan. */
  progress(): { readonly plan: Digest | null; readonly progress: HostProgress }
  /** The image that it ran before, if a slot still holds it. */
  previous(): { readonly digest: Digest; readonly version: string | null } | null
  /** It was made for a release, and has nothing to run: the host no longer reports it. */
  isGone(): boolean
  /** The marks of its slot have changed, or the time of one has come. */
  marked(): void
  /** The operators' leave to replace this host, or whether it is needed, may have changed. */
  consentChanged(): void
  /** Another layer of the host runs something else now. */
  besideChanged(): void
  /** Nothing is under way, and so no permit can be its. */
  idle(): boolean
  /** It holds a permit, as far as it knows. */
  bound(): boolean
  /** Gives back a permit that no layer of this host knows of. Only while it is idle. */
  giveBack(permit: Permit): void
  /** Takes what runs out of service, as far as that is up to it; `ok` where nothing runs. */
  drain(signal: AbortSignal): Promise<HookAnswer>
  /** Puts it back, starting it afresh where nothing else does. */
  undrain(signal: AbortSignal): Promise<void>
  /** The image on its way, which must not be collected. */
  wanted(): Digest | null
}

export function createLayer(init: LayerInit): Layer {
  const { layer, driver, turns, now, log } = init
  const machine = createReplacement({
    node: init.node,
    layer,
    surges: driver.surge !== undefined,
    current: driver.current().digest ?? null,
    intent: init.intent,
    mark: markOfLayer(driver, undefined, now()),
    random: init.random,
  })
  const stopping = new AbortController()
  const { signal } = stopping
  const running = new Set<Promise<void>>()
  let timer: NodeJS.Timeout | undefined
  let due: NodeJS.Timeout | undefined
  let state: LayerStatus['state'] = driver.current().digest === undefined ? 'empty' : 'running'
  let reason = ''
  let consent: Consent | null = null
  /** The ledger was asked for a permit, and what it said is not known here yet. */
  let asking = false
  if (init.intent !== null) turns.resume(layer)
  let ahead = now() - performance.now()

  const input = (next: ReplacementInput): void => {
    if (signal.aborted) return
    const by = now() - performance.now() - ahead
    if (by > LEAP) {
      ahead += by
      input({ type: 'leapt', by })
    }
    if (next.type === 'granted' || next.type === 'not-granted') asking = false
    for (const effect of machine.step(now(), next)) perform(effect)
    if (!asking && machine.view().token === null) turns.end(layer)
  }

  /** Tells the machine of the marks of the slot that runs, and again when the time of one has come. */
  const look = (): void => {
    if (signal.aborted) return
    const { marks } = driver.current()
    clearTimeout(due)
    const next = nextDue(marks, now())
    if (next !== undefined) due = setTimeout(look, Math.min(LOOK_AGAIN, next - now())).unref()
    input({ type: 'marked', mark: markOfLayer(driver, restartPlanOf(standing.plan, layer), now()) })
    init.onChange()
  }
  const consentChanged = (): void => {
    const next = init.consent()
    if (isDeepStrictEqual(next, consent)) return
    consent = next
    input({ type: 'consent', consent })
  }
  const besideChanged = (): void => input({ type: 'beside', layers: init.beside() })

  const standing: Standing = { bound: init.intent, plan: undefined, seated: {} }
  const notes = createLayerNotes(init, standing)
  const keepMarked = createMarkedSlot(init)
  const progress = createLayerProgress(driver, now)
  const staging = createStaging(init, standing, { notes, progress, keepMarked }, signal)
  const ledger = createLayerLedger(init, standing, notes, signal)
  const onFlipped = (): void => {
    look()
    init.onFlip()
  }
  const exchange = createExchange(init, standing, notes, keepMarked, onFlipped, signal)

  /** The slot that was last said to stay. */
  let settled: string | undefined

  /** Carries one effect out and owns the promise until it has ended. */
  const own = (work: () => Promise<ReplacementInput | undefined>): void => {
    const task = work().then(
      result => {
        if (result !== undefined) input(result)
      },
      error => {
        if (!signal.aborted)
          log.error({ layer, err: error }, 'a step of the replacement failed in a way that it should not')
      },
    )
    const owned = task.finally(() => running.delete(owned))
    running.add(owned)
  }

  const perform = (effect: ReplacementEffect): void => {
    switch (effect.type) {
      case 'wakeAt':
        clearTimeout(timer)
        // A window may open in a month, and a timer that is longer than 24 days goes off at once.
        timer = setTimeout(() => input({ type: 'wake' }), Math.min(LOOK_AGAIN, Math.max(0, effect.at - now())))
        return
      case 'state':
        state = effect.state
        reason = effect.reason
        progress.entered(state, reason)
        log.info({ layer, state, token: machine.view().token ?? undefined, reason }, `layer ${layer}: ${reason}`)
        init.onChange()
        return
      case 'stage':
        return own(async () => {
          const result = await staging.stage(effect.image)
          // What the image requires of the other layers is judged by what they run now.
          if (result?.type === 'staged') besideChanged()
          return result
        })
      case 'ask-ready':
        return own(async () => ({
          type: 'ready',
          ...forced(await driver.ready(effect.image, signal), driver, standing),
        }))
      case 'ask-permit':
        return own(() => askPermit(effect.renew))
      case 'persist-intent':
        return own(() => persist(effect.intent))
      case 'drain':
        return own(() => exchange.drain(effect.image, machine.view().token))
      case 'undrain':
        return own(exchange.undrain)
      case 'reread':
        return own(() => ledger.reread(machine.view().token, effect.asked))
      case 'flip':
        return own(async () => {
          await progress.flipping()
          return exchange.flip(effect.image, effect.actBy)
        })
      case 'confirm':
        return own(exchange.confirm)
      case 'release':
        return own(() => ledger.giveBack(effect))
      case 'already':
        return own(() => ledger.tell(effect))
      case 'unwell':
        log.warn({ layer, reason: effect.reason }, `layer ${layer}: not well since its replacement: ${effect.reason}`)
        return own(async () => {
          await progress.failed(effect.reason)
          return ledger.tell({ ...effect, reason: effect.reason.slice(0, 512) })
        })
      case 'retire':
        return own(exchange.retire)
      default:
        return effect satisfies never
    }
  }

  const askPermit = async (renewing: boolean): Promise<ReplacementInput> => {
    const reason = turns.take(layer)
    if (reason !== undefined) return { type: 'not-granted', refusal: { refused: 'turn', reason }, reason }
    asking = true
    return ledger.askPermit(renewing)
  }

  const persist = async (intent: Intent | null): Promise<ReplacementInput | undefined> => {
    try {
      if (intent === null) await driver.settle()
      const failure = failureIn(intent)
      if (failure !== null) await progress.failed(failure)
      await init.persistIntent(intent)
      standing.bound = intent
      return intent === null ? undefined : { type: 'intent-persisted' }
    } catch (error) {
      log.error({ layer, err: error }, "the layer's intent could not be written")
      return intent === null ? undefined : { type: 'intent-not-persisted', reason: toFleetError(error).message }
    }
  }

  return {
    name: layer,
    start() {
      driver.onHealth(() => {
        // What has to prove itself is the new host, while there is one.
        const seen = driver.surge?.heir() ?? driver.health()
        input({ type: 'health', health: seen.health, reason: seen.reason })
        init.onChange()
        // Where nothing ran before an image is installed without a permit, and nobody gives one back: what is well has proved itself.
        const { slot } = driver.current()
        if (seen.health !== 'passing' || standing.bound !== null || slot === undefined || slot === settled) return
        own(async () => {
          await driver.settle()
          settled = slot
          return undefined
        })
      })
      notes.found()
      input({ type: 'wake' })
      look()
    },
    async stop() {
      stopping.abort()
      clearTimeout(timer)
      clearTimeout(due)
      await Promise.allSettled(running)
    },
    observe(value, plan) {
      const isNew = plan?.id !== standing.plan?.id
      standing.plan = plan
      if (isNew) {
        progress.reset()
        input({ type: 'marked', mark: markOfLayer(driver, restartPlanOf(plan, layer), now()) })
      }
      consentChanged()
      const seat = init.seat(plan)
      standing.seated = seat === undefined ? {} : { seat }
      input({ type: 'ledger', value, plan, seat })
    },
    status() {
      const digest = driver.current().digest ?? null
      return {
        ...{ layer, digest, state, progress: staging.progress(), health: driver.health().health },
        version: digest === null ? null : init.labelOf(digest),
        ...(driver.surge === undefined ? {} : { surges: true }),
        ...(driver.settings().changed ? { settingsChanged: true } : {}),
      }
    },
    progress: () => ({ plan: standing.plan?.id ?? null, progress: progress.report() }),
    previous() {
      const { previous: digest } = driver.current()
      return digest === undefined ? null : { digest, version: init.labelOf(digest) }
    },
    isGone() {
      const { fromRelease, undeployed } = driver.settings()
      return fromRelease && (undeployed || driver.current().digest === undefined) && machine.view().stage === 'idle'
    },
    health: () => driver.health(),
    marked: look,
    consentChanged,
    besideChanged,
    idle: () => machine.view().stage === 'idle',
    bound: () => machine.view().token !== null,
    giveBack(permit) {
      if (turns.take(layer) === undefined) input({ type: 'forgotten', permit })
    },
    explain: () => progress.report().problem ?? (machine.view().waitingFor || reason),
    async drain(signal) {
      const { digest } = driver.current()
      return digest === undefined ? { answer: 'ok', reason: 'nothing is installed yet' } : driver.drain(digest, signal)
    },
    undrain: signal => driver.undrain(signal),
    wanted: () => machine.view().wanted,
  }
}

function failureIn(intent: Intent | null): string | null {
  if (intent?.act === 'release') return intent.outcome === 'rolledback' ? intent.reason : null
  return intent?.failure ?? null
}

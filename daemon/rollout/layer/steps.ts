import { type Digest, toFleetError } from '../../../protocol/index.ts'
import {
  type Intent,
  isLocalLedger,
  type Replacement,
  type ReplacementEffect,
  type ReplacementInput,
  UNHEALTHY,
} from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { type Activation, createActivation, forced } from './activate.ts'
import { createLayerAudit, type LayerAudit } from './audit.ts'
import { withDataSteps } from './data-steps.ts'
import type { LayerInit, SharedLayerState } from './init.ts'
import { createLayerLedger } from './ledger.ts'
import { createLayerProgress, type LayerProgress } from './progress.ts'
import { createTaintEvidence } from './reinstall.ts'
import { createStaging, type LayerStaging } from './staging.ts'
import { createStartFirst } from './start-first.ts'
import { hadPeers } from './system.ts'

/** The time limit for collecting evidence from a tainted slot. It can be long, because the host is still in service. */
const TAINT_EVIDENCE_TIMEOUT_MS = 30_000

type ReplaceIntent = Extract<Intent, { act: 'replace' }>
type Step = Exclude<ReplacementEffect, { type: 'wakeAt' | 'state' }>

/** Performs the replacement state machine's effects on the disk, the driver and the ledger. */
export interface LayerSteps {
  readonly audit: LayerAudit
  readonly progress: LayerProgress
  readonly staging: LayerStaging
  readonly activation: Activation
  /** Performs one step, and resolves with the state machine's next input, if any. */
  perform(step: Step, machine: ReturnType<Replacement['view']>): Promise<ReplacementInput | undefined>
}

export function createLayerSteps(
  init: LayerInit,
  shared: SharedLayerState,
  { onStaged, onFlipped, onIntent }: { onStaged(): void; onFlipped(): void; onIntent(): void },
  signal: AbortSignal,
): LayerSteps {
  const { layer, driver, intents, now, log } = init
  const audit = createLayerAudit(init, shared)
  const saveTaintEvidence = createTaintEvidence(init)
  const progress = createLayerProgress(driver, now, () => {
    const update = updateOf(shared.intent, shared)
    return update?.kind === 'revert' ? undefined : update?.to
  })
  const checkData = async (image: Digest): Promise<void> => {
    const isFirst = driver.current().digest === undefined
    if (isFirst) await init.appData?.settleMoves()
    const mayHaveOtherData = isFirst || driver.settings().undeployed || (await driver.data?.loss()) !== undefined
    if (shared.value !== undefined) await init.dataGate?.(image, { value: shared.value, plans: shared.planOf })
    if (mayHaveOtherData) await init.appData?.beforeInstall(layer)
  }
  /** Holds back the first release on this host while its data is on the way, or another host has its lease. */
  const awaitData = async (image: Digest): Promise<ReplacementInput | undefined> => {
    if (driver.current().digest !== undefined) return undefined
    const onWait = (reason: string): void => progress.entered('waiting', reason)
    try {
      await init.appData?.admit(layer, { image, mustBePlaced: shared.intent === null, onWait }, signal)
      await init.leases?.admit(layer, onWait, signal)
      return undefined
    } catch (error) {
      return { type: 'flip-failed', image, why: 'busy', reason: toFleetError(error).message }
    }
  }
  const staging = createStaging(init, { audit, progress, saveTaintEvidence, checkData }, signal)
  const ledger = createLayerLedger(init, shared, { audit, progress }, signal)
  const parts = {
    audit,
    onFlipped,
    saveTaintEvidence: () => saveTaintEvidence(timeLimit(TAINT_EVIDENCE_TIMEOUT_MS, signal)),
  }
  const activation = createActivation(init, shared, parts, signal)
  const startFirst = driver.overlap && createStartFirst(init, driver.overlap, shared, parts, signal)
  const ofUpdate = (): NonNullable<typeof startFirst> =>
    (shared.intent?.act === 'replace' && shared.intent.startsFirst && startFirst) || activation

  const persist = async (intent: Intent | null): Promise<ReplacementInput | undefined> => {
    try {
      if (intent === null) await driver.settle()
      const failure = failureIn(intent)
      const update = updateOf(intent?.act === 'release' ? shared.intent : intent, shared)
      if (failure !== null && update !== undefined) await progress.failed(failure, update.to)
      await intents.save(intent)
      shared.intent = intent
      onIntent()
      return intent === null ? undefined : { type: 'intent-persisted' }
    } catch (error) {
      log.error({ layer, err: error }, "failed to save the layer's update progress to disk")
      return intent === null ? undefined : { type: 'intent-not-persisted', reason: toFleetError(error).message }
    }
  }

  const perform: LayerSteps['perform'] = async (step, { token, stage }) => {
    switch (step.type) {
      case 'stage': {
        const result = await staging.stage(step.image, step.plan === null ? undefined : shared.planOf(step.plan))
        // Refresh the other layers' current images, because the staged image's requirements are checked against them.
        if (result?.type === 'staged') onStaged()
        return result
      }
      case 'ask-ready':
        return { type: 'ready', ...forced(await driver.ready(step.image, signal), driver, shared) }
      case 'ask-permit':
        return ledger.askPermit(step)
      case 'persist-intent':
        return persist(step.intent)
      case 'drain':
        return withDataSteps(init, shared, ofUpdate()).drain(step.image, token)
      case 'undrain':
        return withDataSteps(init, shared, ofUpdate()).undrain()
      case 'reread':
        // Move the replicas away before the drain, which withdraws all of the host's services.
        if (stage === 'handing-over' && init.strategy.afterSuccess === 'retiring') await activation.evacuate(token)
        return ledger.reread(token, step.asked, stage === 'resuming')
      case 'flip':
        return (await awaitData(step.image)) ?? withDataSteps(init, shared, ofUpdate()).flip(step.image, step.actBy)
      case 'remove':
        return activation.remove(step.reason)
      case 'confirm':
        return activation.confirm()
      case 'commit':
        return ofUpdate().commit()
      case 'check-contact': {
        const options = { needsPeer: hadPeers(shared.intent), waitMs: step.waitMs }
        return { type: 'contact-checked', isCutOff: await init.members.staysCutOff(signal, options) }
      }
      case 'release':
        return ledger.release(step)
      case 'already':
        return ledger.report(step)
      case UNHEALTHY: {
        const isCutOff = await init.members.isCutOff(signal)
        if (isCutOff && !isLocalLedger(shared.value)) return { type: 'cut-off' }
        log.warn({ layer, reason: step.reason }, `layer ${layer}: became unhealthy after its update: ${step.reason}`)
        await progress.failed(step.reason, driver.current().digest)
        return ledger.report({ ...step, reason: step.reason.slice(0, 512), ...(isCutOff && { inconclusive: true }) })
      }
      case 'retire':
        return activation.retire()
      default:
        return step satisfies never
    }
  }

  return { audit, progress, staging, activation, perform }
}

/** Returns the update that an intent describes, unless it belongs to an earlier plan than the one being reported. */
function updateOf(intent: Intent | null, { plan }: SharedLayerState): ReplaceIntent | undefined {
  return intent?.act === 'replace' && (intent.converges === true || intent.plan === plan?.id) ? intent : undefined
}

function failureIn(intent: Intent | null): string | null {
  if (intent?.interrupted === true) return null
  if (intent?.act === 'release') return intent.outcome === 'rolledback' ? intent.reason : null
  return intent?.inconclusiveAt === undefined ? (intent?.failure ?? null) : null
}

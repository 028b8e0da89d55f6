import { type Digest, type Millis, toFleetError } from '../../../protocol/index.ts'
import type { ReplacementInput } from '../../../rollout/index.ts'
import { timeLimit, unlessAborted } from '../../base/time-limit.ts'
import { type Driver, type FlipOptions, flipFailure, type HookAnswer } from '../../host/drivers/index.ts'
import type { LayerAudit } from './audit.ts'
import type { LayerInit, SharedLayerState } from './init.ts'
import { restartPlanOf } from './reinstall.ts'
import { endedTrial, hadPeers } from './system.ts'

/** Time limit for collecting evidence while the host is out of service. */
export const EVIDENCE_TIMEOUT_MS = 2_000
/**
 * How long to wait for all apps to drain before a reboot. On a timeout, an update reports `busy`, whereas the rollback
 * of a failed system image reboots anyway.
 */
const HOST_DRAIN_WAIT_MS = 60_000

/** The steps that take a layer out of service. */
export interface Activation {
  /** Withdraws the layer's services and drains its program. `token` identifies the permit. */
  drain(image: Digest, token: number | null): Promise<ReplacementInput>
  undrain(): Promise<ReplacementInput>
  flip(image: Digest, actBy: Millis | null): Promise<ReplacementInput>
  /** Withdraws the layer's services, stops its program, and leaves the layer without an image. */
  remove(reason: string): Promise<ReplacementInput>
  /** Confirms that the program still runs, and that peers see this host, or the one launched to replace it, healthy. */
  confirm(): Promise<ReplacementInput>
  commit(): Promise<ReplacementInput>
  /** Moves this host's app replicas elsewhere before the new host that replaces it takes over. Runs once per permit. */
  evacuate(token: number | null): Promise<void>
  /** Leaves the fleet and terminates this host. This must be idempotent, because a restarted daemon calls it again. */
  retire(): Promise<ReplacementInput | undefined>
}

export interface ActivationParts {
  readonly audit: LayerAudit
  /** Collects evidence from a slot that was tainted after the new image was staged. */
  saveTaintEvidence(): Promise<void>
  onFlipped(): void
}

export function createActivation(
  init: LayerInit,
  shared: Readonly<SharedLayerState>,
  { audit, saveTaintEvidence, onFlipped }: ActivationParts,
  signal: AbortSignal,
): Activation {
  const { layer, node, driver, log } = init
  /** The token of the permit that the layer held when it last stopped advertising its services. */
  let quiescedUnder: number | null | undefined
  let evacuatedUnder: number | null | undefined
  /** Set if switching this layer's image reboots the host, which takes every app out of service. */
  const downtime = driver.system?.trial && init.host.downtime
  const drainHost = (): Promise<readonly string[] | undefined> =>
    unlessAborted(init.host.downtime.drain(), timeLimit(HOST_DRAIN_WAIT_MS, signal))
  return {
    async evacuate(token) {
      if (token !== evacuatedUnder) await unlessAborted(init.host.beforeLeave(), signal)
      evacuatedUnder = token
    },
    async drain(image, token) {
      if (token !== quiescedUnder) await saveTaintEvidence()
      log.info({ layer, token, event: 'disrupt-begin' }, `layer ${layer}: going out of service`)
      if (downtime !== undefined) {
        const failures = await drainHost()
        if (failures === undefined) return { type: 'drained', answer: 'busy', reason: downtime.waitingFor() }
        return { type: 'drained', answer: failures.length === 0 ? 'ok' : 'failed', reason: failures.join('; ') }
      }
      if (token !== quiescedUnder && (driver.surge !== undefined || driver.current().digest !== undefined))
        await init.host.quiesce(signal)
      // Remember the permit, so that retrying a busy drain hook does not withdraw the services a second time.
      quiescedUnder = token
      return { type: 'drained', ...forced(await driver.drain(image, signal), driver, shared) }
    },
    async undrain() {
      if (evacuatedUnder !== undefined) init.host.stay()
      try {
        const { intent } = shared
        if (intent?.act === 'replace' && intent.reconfigures === true && intent.failure !== null)
          await driver.restoreSettings()
        const ended = endedTrial(init, intent)
        if (ended !== undefined) await init.evidence.collect('failed', ended.reason, signal, ended.image)
        await driver.undrain(signal)
        if (downtime !== undefined) await unlessAborted(downtime.resume(), signal)
        return { type: 'undrained' }
      } catch (error) {
        const { why, reason } = flipFailure(error)
        return { type: 'undrain-failed', reason, isFinal: why === 'refused' }
      }
    },
    async flip(image, actBy) {
      const late = lateFlip(init, image, actBy)
      if (late !== undefined) return late
      // Delay an app's first install while the host is out of service. The host has to check this itself, because a
      // first install starts without asking the voters for a permit.
      if (driver.current().digest === undefined && init.hostLock.keepsDown(layer))
        return { type: 'flip-failed', image, why: 'busy', reason: 'waiting for the host to return to service' }
      try {
        const { digest: from = null, taints, slot } = driver.current()
        // This is the last chance to record how the failed program ended: its slot is about to be dropped.
        if (shared.intent?.act === 'replace' && shared.intent.failure !== null) {
          await init.evidence.collect('failed', shared.intent.failure, timeLimit(EVIDENCE_TIMEOUT_MS))
          if (driver.system?.trial?.isRunning() === true) await drainHost()
        }
        await driver.flip(image, signal, flipOptions(init, shared, image, signal))
        audit.flipped(image, from)
        if (driver.current().slot !== slot) audit.untainted(taints)
        onFlipped()
        return { type: 'flipped', image }
      } catch (error) {
        return { type: 'flip-failed', image, ...flipFailure(error) }
      }
    },
    async remove(reason) {
      try {
        const { digest, taints } = driver.current()
        await saveTaintEvidence()
        await init.host.quiesce(signal)
        await driver.remove(signal)
        if (digest !== undefined) audit.removed(digest, reason)
        audit.untainted(taints)
        onFlipped()
        return { type: 'removed' }
      } catch (error) {
        return { type: 'remove-failed', reason: toFleetError(error).message }
      }
    },
    async confirm() {
      const seen = driver.surge === undefined ? node : driver.surge.successor()?.node
      if (seen === undefined)
        return {
          type: 'confirmed',
          enough: false,
          reason: 'the successor host that was launched to replace this host is gone',
        }
      const answer = await init.members.confirm(seen, driver.health().health, signal, hadPeers(shared.intent))
      const doubt = answer.enough ? await doubtThatItRuns(driver) : undefined
      return { type: 'confirmed', ...(doubt === undefined ? answer : { enough: false, reason: doubt }) }
    },
    commit: () =>
      driver.system!.trial!.commit().then(
        () => ({ type: 'committed' }),
        error => ({ type: 'commit-failed', reason: toFleetError(error).message }),
      ),
    async retire() {
      try {
        await init.evidence.collect(
          'replaced',
          'this host was replaced by a newly launched host',
          timeLimit(EVIDENCE_TIMEOUT_MS, signal),
        )
        await init.evidence.replicated()
        await init.members.leave(driver.surge!.successor()?.node, signal)
        log.info({ layer, event: 'retired' }, `layer ${layer}: this host has left the fleet and is being terminated`)
        await driver.surge!.retire(signal)
        init.host.onRetired()
        return undefined
      } catch (error) {
        return { type: 'retire-failed', reason: toFleetError(error).message }
      }
    },
  }
}

/** Explains why the program cannot be taken to be running, if that is so. */
async function doubtThatItRuns(driver: Driver): Promise<string | undefined> {
  try {
    return (await driver.hasExitedUnnoticed?.()) ? 'the program has exited; waiting for its exit status' : undefined
  } catch (error) {
    return `cannot tell whether the program still runs: ${toFleetError(error).message}`
  }
}

/** Refuses a flip if the last read of the permit is too old, as happens when the process was paused after the read. */
export function lateFlip(
  { now, steady = now }: LayerInit,
  image: Digest,
  actBy: Millis | null,
): ReplacementInput | undefined {
  const reason = 'the update is delayed until this host has confirmed that it still holds its permit'
  return actBy !== null && steady() > actBy ? { type: 'flip-failed', image, why: 'late', reason } : undefined
}

/**
 * Builds the options for a flip. Only an update applies the configured run settings; a rollback or a repair keeps the
 * settings that the image last ran with.
 */
export function flipOptions(
  { layer, images }: LayerInit,
  { intent, planOf }: Readonly<SharedLayerState>,
  image: Digest,
  signal: AbortSignal,
): FlipOptions {
  const unpack: FlipOptions['unpack'] = (directory, donor) => images.unpack(image, directory, signal, donor)
  if (intent?.act !== 'replace') return { unpack }
  const own = planOf(intent.plan)
  const isForward = intent.kind === 'replace' && intent.failure === null
  return {
    unpack,
    token: intent.token,
    isRollback: intent.failure !== null,
    within: intent.deadline,
    keepSettings: !isForward || own?.body.purpose === 'rollback',
    restartFor: isForward ? restartPlanOf(own, layer) : undefined,
  }
}

/**
 * Treats a release's failed hook as a success if the plan is forced or the program is already failing. Otherwise a
 * broken hook would block the very release that fixes it.
 */
export function forced(hook: HookAnswer, driver: Driver, { plan }: Readonly<SharedLayerState>): HookAnswer {
  if (hook.answer !== 'failed' || !driver.settings().fromRelease) return hook
  return plan?.body.force === true || driver.health().health === 'failing' ? { ...hook, answer: 'ok' } : hook
}

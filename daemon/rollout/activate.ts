import { type Digest, type Millis, toFleetError } from '../../protocol/index.ts'
import type { ReplacementInput } from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import { type Driver, type FlipOptions, flipFailure, type HookAnswer } from '../host/drivers/index.ts'
import type { LayerNotes } from './layer-audit.ts'
import type { LayerInit, Standing } from './layer-init.ts'
import { restartPlanOf } from './layer-mark.ts'

/** How long a node that goes back may take to keep what it leaves behind. Milliseconds. */
const WITNESS = 2_000
/** And one that is in service still, and was marked since the image that follows was made ready. */
const MARKED = 30_000

/** Puts one image in the place of another: what a layer's driver is asked for under a permit, and what has to be done around it. */
export interface Exchange {
  /** Nobody is sent here any more, and the program is out of service. `token`: of the permit. */
  drain(image: Digest, token: number | null): Promise<ReplacementInput>
  undrain(): Promise<ReplacementInput>
  flip(image: Digest, actBy: Millis | null): Promise<ReplacementInput>
  /** Whether peers see what has to prove itself. */
  confirm(): Promise<ReplacementInput>
  /** The last thing that this host does. All of it may be done again, by a daemon that was started meanwhile. */
  retire(): Promise<ReplacementInput | undefined>
}

export function createExchange(
  init: LayerInit,
  standing: Readonly<Standing>,
  notes: LayerNotes,
  keepMarked: (signal: AbortSignal) => Promise<void>,
  onFlipped: () => void,
  signal: AbortSignal,
): Exchange {
  const { layer, node, driver, now, log } = init
  /** Whose permit it is under that nobody is sent here any more. */
  let quiet: number | null | undefined
  return {
    async drain(image, token) {
      if (token !== quiet) await keepMarked(timeLimit(MARKED, signal))
      log.info({ layer, token, event: 'disrupt-begin' }, `layer ${layer}: out of service from here on`)
      if (token !== quiet && (driver.surge !== undefined || driver.current().digest !== undefined))
        await init.quiesce(signal)
      // A hook that was busy is asked again, and nobody has come in the meantime.
      quiet = token
      return { type: 'drained', ...forced(await driver.drain(image, signal), driver, standing) }
    },
    async undrain() {
      try {
        const { bound } = standing
        if (bound?.act === 'replace' && bound.reconfigures === true && bound.failure !== null)
          await driver.restoreSettings()
        await driver.undrain(signal)
        return { type: 'undrained' }
      } catch (error) {
        return { type: 'undrain-failed', reason: toFleetError(error).message }
      }
    },
    async flip(image, actBy) {
      // The process may have been stopped between the re-read and here: an old word of the register is no word.
      if (actBy !== null && now() > actBy)
        return { type: 'flip-failed', image, why: 'late', reason: 'the permit has to be read again' }
      try {
        const { digest: from = null, marks, slot } = driver.current()
        // What is not well is seen for the last time: its slot is given up, and with it how its program ended.
        if (standing.bound?.act === 'replace' && standing.bound.failure !== null)
          await init.witness('failed', standing.bound.failure, timeLimit(WITNESS))
        await driver.flip(image, signal, flipOptions(standing, layer))
        notes.flipped(image, from)
        if (driver.current().slot !== slot) notes.unmarked(marks)
        onFlipped()
        return { type: 'flipped', image }
      } catch (error) {
        return { type: 'flip-failed', image, ...flipFailure(error) }
      }
    },
    async confirm() {
      const seen = driver.surge === undefined ? node : driver.surge.heir()?.node
      if (seen === undefined) return { type: 'confirmed', enough: false, reason: 'the new host is gone' }
      return { type: 'confirmed', ...(await init.confirm(seen, signal)) }
    },
    async retire() {
      try {
        await init.witness('replaced', 'another host has taken its place', timeLimit(WITNESS, signal))
        await init.witnessed()
        await init.depart(driver.surge!.heir()?.node, signal)
        log.info({ layer, event: 'retired' }, `layer ${layer}: this host has left the fleet and is ended`)
        await driver.surge!.retire(signal)
        init.onRetired()
        return undefined
      } catch (error) {
        return { type: 'retire-failed', reason: toFleetError(error).message }
      }
    },
  }
}

/** Only a step forward applies the configured run settings. Going back, or repairing a slot, keeps those that the image had. */
function flipOptions({ bound, plan }: Readonly<Standing>, layer: string): FlipOptions {
  if (bound?.act !== 'replace') return {}
  const own = plan?.id === bound.plan ? plan : undefined
  const isForward = bound.kind === 'replace' && bound.failure === null
  return {
    within: bound.deadline,
    keepSettings: !isForward || own?.body.purpose === 'rollback',
    restartFor: isForward ? restartPlanOf(own, layer) : undefined,
  }
}

/**
 * The hooks of a release can only be fixed by another release, which they would block. So a failing hook is ignored when the
 * plan is forced, or when the program is down anyway.
 */
export function forced(hook: HookAnswer, driver: Driver, { plan }: Readonly<Standing>): HookAnswer {
  if (hook.answer !== 'failed' || !driver.settings().fromRelease) return hook
  return plan?.body.force === true || driver.health().health === 'failing' ? { ...hook, answer: 'ok' } : hook
}

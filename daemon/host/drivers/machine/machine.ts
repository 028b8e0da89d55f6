import { mkdir } from 'node:fs/promises'
import { type Digest, FleetError, INSTALLED_SYSTEM, millis, shortNameOf } from '../../../../protocol/index.ts'
import {
  type BootState,
  type BootStep,
  commit,
  disarm,
  flipTo,
  forgetTrial,
  holds,
  isOnTrial,
  otherSlot,
  reportOf,
  type SlotName,
  write,
} from '../../../../rollout/index.ts'
import { pause } from '../../../base/time-limit.ts'
import type { DriverInit } from '../base-driver.ts'
import { createChecks } from '../checks/checks.ts'
import type { MachineConfig } from '../config.ts'
import { type Driver, type FlipOptions, fixedSettings, type HookAnswer, notRemovable } from '../driver.ts'
import { runLayerHook } from '../hooks.ts'
import { MAX_TAINTS } from '../slots/slot-state.ts'
import { createStepQueues } from '../step-queues.ts'
import { type BootControl, openBootControl } from './boot-control.ts'
import { SLOTS } from './boot-loader.ts'
import { journalOfThisBoot, journalOfTrial } from './journal.ts'
import { isTimerRunning } from './kernel-options.ts'

/** How long to wait for the host to go down after the reboot command, before the flip counts as failed. */
const REBOOT_TIMEOUT_MS = 10 * 60_000

/** Returns the image in a slot. The originally installed OS does not count as an image. */
function imageIn(state: BootState | undefined, slot: SlotName | undefined): Digest | undefined {
  const image = slot && state?.slots[slot]?.image
  return image === INSTALLED_SYSTEM ? undefined : image
}

/**
 * Creates the `machine` driver. Staging writes the idle partition, and a flip reboots into that partition once, as a
 * trial. After the reboot, the daemon checks which slot booted to decide how to continue.
 */
export function createMachineDriver(config: MachineConfig, init: DriverInit): Driver {
  const { directory, layer, log } = init
  // Staging shares a queue with the other steps, so that no trial boot is scheduled while a partition is being written.
  const { inTurn, stop, stopping } = createStepQueues(layer)
  let control: BootControl
  let listener: () => void = () => undefined
  const checks = createChecks(config.checks, () => listener())

  const environment = (slot: SlotName | undefined, state: BootState | undefined): Record<string, string> => ({
    ...config.env,
    FLEET_NODE: init.node,
    FLEET_LAYER: layer,
    FLEET_IMAGE: imageIn(state, slot) ?? '',
    FLEET_IMAGE_CURRENT: imageIn(state, state?.booted) ?? '',
    FLEET_SLOT: slot ?? '',
  })
  const shell = () => ({ cwd: directory, env: environment(control.state().booted, control.state()) })
  const hook = (name: 'ready' | 'drain' | 'undrain', signal: AbortSignal, image?: Digest): Promise<HookAnswer> => {
    const { cwd, env } = shell()
    const about = image === undefined ? {} : { FLEET_IMAGE: image === INSTALLED_SYSTEM ? '' : image }
    return runLayerHook(name, config.hooks, { cwd, env: { ...env, ...about }, signal }, log)
  }
  const undrainHook = async (signal: AbortSignal): Promise<void> => {
    const { answer, reason } = await hook('undrain', signal)
    if (answer !== 'ok') throw new FleetError('unavailable', reason)
  }
  /**
   * Runs the steps only if a trial boot is recorded. Otherwise returns at once, without waiting for any partition write
   * in progress.
   */
  const forTrial = async (steps: (state: BootState) => BootStep[]): Promise<void> => {
    if (control.state().trial !== null) await inTurn(undefined, () => control.run(steps(control.state())))
  }

  return {
    async start() {
      await mkdir(directory, { recursive: true, mode: 0o755 })
      control = await openBootControl(config, init, environment)
      checks.reset(shell())
    },
    stop: () => stop(async () => checks.stop()),
    stage: ({ digest }, _unpack, signal, onProgress) =>
      inTurn(signal, () => stage(control, digest, AbortSignal.any([signal, stopping]), onProgress)),
    ready: (image, signal) => hook('ready', signal, image),
    drain: (image, signal) => hook('drain', signal, image),
    drainHost: signal => hook('drain', signal),
    async undrain(signal) {
      await forTrial(disarm)
      await undrainHook(signal)
    },
    undrainHost: (_options, signal) => undrainHook(signal),
    flip: (image, signal, options = {}) => inTurn(signal, () => flip(control, config, image, options, signal)),
    settle: () => forTrial(forgetTrial),
    system: {
      isRestorable: true,
      report: () => reportOf(control.state()),
      fellBackFrom: () => fellBackFrom(control),
      trial: {
        isRunning: () => isOnTrial(control.state()),
        commit: () => forTrial(state => commit(state, millis(Date.now()))),
      },
    },
    ...slotsOf(() => control, inTurn),
    halt: async () => undefined,
    remove: () => Promise.reject(notRemovable(layer)),
    restoreSettings: async () => undefined,
    settings: () => fixedSettings(config),
    restartedFor: () => undefined,
    state: () => ({ state: 'running', reason: `slot ${control.state().booted} has booted`, pid: undefined }),
    health: () => (config.checks.length === 0 ? { health: 'passing', reason: 'the system is up' } : checks.health()),
    onHealth(next) {
      listener = next
      next()
    },
    async output(bytes) {
      const { trial, booted } = control.state()
      if (trial === null || trial.armedIn === control.boot) return ''
      return (await (booted === trial.slot ? journalOfThisBoot() : journalOfTrial(trial.armedIn))).slice(-bytes)
    },
  }
}

async function stage(
  control: BootControl,
  image: Digest,
  signal: AbortSignal,
  onProgress?: (fraction: number) => void,
): Promise<void> {
  const state = control.state()
  const idle = otherSlot(state.booted)
  if (holds(state, state.booted, image)) return
  // Also check for a running reset timer, which indicates a trial boot even if the saved boot state was lost.
  if (isOnTrial(state) || (await isTimerRunning()))
    throw new FleetError(
      'unavailable',
      'cannot stage an image during a trial boot: the other slot holds the only known-good system',
    )
  await control.loader.assertReady(state.good)
  if (image === INSTALLED_SYSTEM) {
    if (state.slots[idle]?.image === image) return
    throw new FleetError('refused', 'cannot roll back: a later image has overwritten the originally installed system')
  }
  if (holds(state, idle, image) && (await control.slots.isIntact(idle, image, signal))) return
  await control.slots.assertFits(idle, image, signal)
  await control.run(write(state, image), { signal, onProgress })
}

async function flip(
  control: BootControl,
  { patience }: MachineConfig,
  image: Digest,
  { token = 0, within = 0, isRollback = false }: FlipOptions,
  signal: AbortSignal,
): Promise<void> {
  const state = control.state()
  const steps = flipTo(state, { image, token, isRollback }, control.boot)
  if (steps === 'no-way-back')
    throw new FleetError('refused', 'the rollback failed: the boot loader did not boot the old system')
  if (steps === 'not-staged')
    throw new FleetError(
      'not-found',
      `${shortNameOf(image)} has not been written to either boot slot; it must be staged first`,
    )
  if (steps.length === 0) return
  if (!isOnTrial(state)) await control.loader.assertReady(state.good)
  await control.run(steps, { trialSeconds: Math.ceil((within + patience) / 1000) })
  await pause(REBOOT_TIMEOUT_MS, signal)
  throw new FleetError('unavailable', 'the host did not reboot in time after the reboot request')
}

/** If the machine unexpectedly booted the wrong one of its two slots, returns the image that it should have booted. */
function fellBackFrom({ before, state }: BootControl): Digest | undefined {
  const isPlanned = before?.trial != null && before.trial.stage !== 'committed'
  return isPlanned || before?.good === state().booted ? undefined : imageIn(before, before?.good)
}

function slotsOf(
  control: () => BootControl,
  inTurn: (signal: undefined, step: () => Promise<void>) => Promise<void>,
): Pick<Driver, 'current' | 'slots' | 'holds' | 'changeTaints' | 'open'> {
  /**
   * Returns the slot to roll back to: the one that is not booted, provided that its image was once made the boot
   * default.
   */
  const previousSlot = (state: BootState): SlotName | undefined =>
    [otherSlot(state.booted)].find(slot => state.slots[slot]?.since !== undefined)
  return {
    current() {
      const state = control().state()
      const { since, marks: taints = [] } = state.slots[state.booted] ?? {}
      const [digest, previous] = [imageIn(state, state.booted), imageIn(state, previousSlot(state))]
      return { digest, slot: state.booted, previous, directory: undefined, since, taints }
    },
    slots: () =>
      SLOTS.map(name => {
        const state = control().state()
        const digest = imageIn(state, name)
        const role = name === state.booted ? 'current' : name === previousSlot(state) ? 'previous' : 'kept'
        return { name, digest, role: digest === undefined ? 'empty' : role }
      }),
    holds: () => SLOTS.flatMap(slot => imageIn(control().state(), slot) ?? []),
    changeTaints: change =>
      inTurn(undefined, () => {
        const state = control().state()
        const content = state.slots[state.booted]!
        const tainted = { ...content, marks: change(content.marks).slice(0, MAX_TAINTS) }
        return control().run([
          { type: 'save', state: { ...state, slots: { ...state.slots, [state.booted]: tainted } } },
        ])
      }),
    // There is nothing to unlock for a hotfix: the operator remounts a read-only root file system by hand.
    open: async () => undefined,
  }
}

import { join } from 'node:path'
import type { Logger } from 'pino'
import { FleetError, millis } from '../../../../protocol/index.ts'
import {
  afterStart,
  type BootState,
  type BootStep,
  bootStateSchema,
  type SlotName,
  type Tried,
} from '../../../../rollout/index.ts'
import { bootId, PLAIN_FILES, readRecord } from '../../../base/state/index.ts'
import type { DriverInit } from '../base-driver.ts'
import type { MachineConfig } from '../config.ts'
import { runInstallCommand } from '../install-command.ts'
import type { BootLoader } from './boot-loader.ts'
import { BootSlots } from './boot-slots.ts'
import { createCommandLoader } from './command-loader.ts'
import { stopTimer } from './kernel-options.ts'
import { deviceOf } from './partitions.ts'
import { SystemdBoot } from './systemd-boot.ts'

/** Runs the steps that rollout/host/boot decides on, and keeps their state in `machine.json`. */
export interface BootControl {
  readonly loader: BootLoader
  readonly slots: BootSlots
  /** The kernel's id of this boot. */
  readonly boot: string
  /** The state that the previous daemon saved. */
  readonly before: BootState | undefined
  state(): BootState
  /**
   * Runs boot steps. The caller must serialize calls. `trialSeconds` applies to `try` steps, and the other options to
   * `write` steps.
   */
  run(
    steps: readonly BootStep[],
    options?: { trialSeconds?: number; signal?: AbortSignal; onProgress?: ((fraction: number) => void) | undefined },
  ): Promise<void>
}

/** Detects the booted slot and loads the boot state. Throws `bad-input` if the config does not match this machine. */
export async function openBootControl(
  config: MachineConfig,
  { directory, log, files = PLAIN_FILES, imageFiles }: DriverInit,
  environment: (slot: SlotName | undefined, state: BootState | undefined) => Record<string, string>,
): Promise<BootControl> {
  const [a, b] = config.slots
  const partitions = { a: { name: a, device: await deviceOf(a) }, b: { name: b, device: await deviceOf(b) } }
  if (partitions.a.device === partitions.b.device)
    throw new FleetError(
      'bad-input',
      `the layer's "slots" setting needs two different partitions, but ${a} and ${b} are the same partition`,
    )
  const file = join(directory, 'machine.json')
  const before = await readRecord(files, file, bootStateSchema)
  let state = before
  const loader =
    config.boot === 'systemd-boot'
      ? new SystemdBoot(partitions, config.bootPartition)
      : createCommandLoader(config.boot, { partitions, directory, log, environment: slot => environment(slot, state) })
  const slots = new BootSlots(partitions, loader, imageFiles!)

  const run: BootControl['run'] = async (steps, options = {}) => {
    const { trialSeconds = 0, signal = new AbortController().signal, onProgress } = options
    for (const step of steps) {
      if (step.type === 'save') {
        if (JSON.stringify(step.state) !== JSON.stringify(state)) await files.write(file, JSON.stringify(step.state))
        state = step.state
      } else if (step.type === 'write') await slots.write(step.slot, step.image, signal, onProgress)
      else if (step.type === 'stop-timer') await stopTimer()
      else if (step.type === 'reboot')
        await runInstallCommand(config.reboot, {
          name: 'reboot',
          cwd: directory,
          log,
          env: environment(undefined, state),
        })
      else await loader[step.type](step.slot, trialSeconds)
    }
  }

  const boot = await bootId()
  const facts = { booted: await loader.booted(), boot, tried: await askIfTried(loader, before, log) }
  const steps = afterStart(before, facts, millis(Date.now()))
  // A full disk or a failing boot loader must not keep the daemon from starting, or from knowing what has booted.
  for (const step of steps)
    try {
      await run([step])
    } catch (error) {
      log.error({ err: error, step: step.type }, 'cannot record which slot this machine has booted')
      if (step.type !== 'save') break
      // The boot state could not be saved, so do not blame the image for a failed trial boot. On a full disk, the new
      // system's fleetd may have started without being able to record its start.
      const { trial } = step.state
      state = {
        ...step.state,
        trial: trial && { ...trial, failure: trial.failure && { ...trial.failure, isUnproven: true } },
      }
    }
  return { loader, slots, boot, before, state: () => state!, run }
}

/** Asks the boot loader about a trial boot that no fleetd has seen start. Never rejects. */
async function askIfTried(loader: BootLoader, state: BootState | undefined, log: Logger): Promise<Tried> {
  if (state?.trial?.stage !== 'armed') return 'unknown'
  return loader.tried(state.trial.slot).catch(error => {
    log.error({ err: error }, 'cannot find out whether the boot loader has tried the new system')
    return 'unknown'
  })
}

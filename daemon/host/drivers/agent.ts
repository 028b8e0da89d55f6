import { basename, resolve } from 'node:path'
import { FleetError } from '../../../protocol/index.ts'
import { createBaseDriver, type DriverInit } from './base-driver.ts'
import type { AgentConfig } from './config.ts'
import type { Driver } from './driver.ts'
import { createLauncherFiles, type LauncherRollback } from './launcher-files.ts'

/**
 * The `agent` driver, with which fleetd replaces itself. A flip points the launcher at the other slot and exits. The
 * new daemon reads the stored state of the replacement, and continues under the same permit. If the new daemon is
 * unhealthy, it rolls back in the same way, or else the launcher rolls it back. In both cases, the restored daemon
 * finds the permit in the ledger and releases it.
 */
export const createAgentDriver = (config: AgentConfig, init: DriverInit): Driver =>
  createBaseDriver(config, init, ({ slots, changed }) => {
    const launcher = createLauncherFiles(init.directory, config.program)
    let refused: LauncherRollback | undefined
    /** True once the launcher's trial and rollback files have been removed. */
    let settled = false
    let givenUp = false
    let ending = false

    async function exitFor(slot: string | null, signal: AbortSignal): Promise<never> {
      ending = true
      changed()
      const next = slot === null ? 'the packaged fleetd' : `fleetd from slot ${slot}`
      init.log.info({ slot }, `layer ${init.layer}: exiting so that the launcher starts ${next}`)
      init.restart?.()
      await ended(signal)
      throw new FleetError('unavailable', 'the daemon is exiting so that a different fleetd version can start')
    }

    return {
      async start() {
        assertLaunched(init.directory, process.env)
        const slot = await launcher.current()
        const before = slots.current().slot ?? null
        if (slot !== before)
          init.log.info(
            { slot, before },
            `layer ${init.layer}: fleetd now runs from slot ${slot ?? '(none)'} (previously ${before ?? '(none)'})`,
          )
        // Correct the stored slot state to match the launcher's symlink, which determines the slot that actually runs.
        await slots.correct(slot)
        refused = await launcher.refused()
        if (refused !== undefined)
          init.log.error(
            { slot: refused.slot },
            `layer ${init.layer}: the launcher rolled back from slot ${refused.slot}: ${refused.reason}`,
          )
        changed()
      },
      async stop(leaveRunning) {
        // When leaving the fleet, end the trial period in which the launcher watches a newly installed fleetd.
        // Otherwise the launcher would treat the exit as a crash and restart fleetd.
        if (!leaveRunning) await launcher.endTrial()
      },
      // The daemon was never out of service, so there is nothing to restart.
      restart: async () => undefined,

      async prepare(_image, directory) {
        if (refused?.slot !== basename(directory)) return
        await launcher.clearRollback()
        refused = undefined
      },

      async flip(image, signal, { within = 0 }) {
        const slot = slots.find(image)!
        if (refused?.slot === slot)
          throw new FleetError('refused', `the launcher rolled back the new fleetd: ${refused.reason}`)
        const trial = await launcher.trial()
        settled = false
        // During a trial, the launcher restores the previous fleetd if the new one fails. A rollback needs no trial,
        // because there is no older version to restore. It switches to the old version and then ends the current trial.
        const isRollback = trial?.back === slot
        if (!isRollback)
          await launcher.beginTrial({
            seconds: Math.ceil((within + config.patience) / 1000),
            back: slots.current().slot ?? null,
          })
        await launcher.point(slot)
        if (isRollback) await launcher.endTrial()
        return exitFor(slot, signal)
      },

      async remove(_drain, signal) {
        await launcher.unpoint()
        await launcher.endTrial()
        return exitFor(null, signal)
      },

      async settle(failed) {
        // If the new fleetd failed and there is no previous slot, do not cancel the launcher's rollback deadline (the
        // trial). When it passes, the launcher falls back to the packaged fleetd.
        givenUp ||= failed && slots.current().previous === undefined && (await launcher.trial()) !== undefined
        if (settled || givenUp) return
        await launcher.endTrial()
        await launcher.clearRollback()
        refused = undefined
        settled = true
      },

      state: () =>
        ending
          ? { state: 'stopping', reason: 'fleetd is being replaced', pid: process.pid, run: 1 }
          : { state: 'running', reason: 'fleetd is running', pid: process.pid, run: 1 },
      output: async () => '',
    }
  })

/**
 * Throws `bad-input` unless this layer's fleetd-launcher started the daemon. Only the launcher can start a new version.
 */
function assertLaunched(directory: string, { FLEET_LAUNCHER }: NodeJS.ProcessEnv): void {
  if (FLEET_LAUNCHER !== undefined && resolve(FLEET_LAUNCHER) === resolve(directory)) return
  const found =
    FLEET_LAUNCHER === undefined
      ? 'it was not'
      : `the launcher was started for a different directory, ${FLEET_LAUNCHER}`
  throw new FleetError(
    'bad-input',
    `a layer with "driver: agent" needs fleetd to be started by fleetd-launcher, but ${found}; start it with: fleetd-launcher ${directory} fleetd FLAGS`,
  )
}

const ended = (signal: AbortSignal): Promise<void> =>
  new Promise(resolve => {
    if (signal.aborted) resolve()
    else signal.addEventListener('abort', () => resolve(), { once: true })
  })

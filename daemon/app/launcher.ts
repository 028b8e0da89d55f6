import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from 'pino'

/** Tells the launcher that fleetd is stopping the host's programs, so the launcher waits longer for fleetd to exit. */
export function askLauncherForTime(log: Logger): void {
  const directory = process.env.FLEET_LAUNCHER
  if (directory === undefined) return
  try {
    writeFileSync(join(directory, 'launch/leaving'), '')
  } catch (error) {
    log.warn(
      { err: error },
      'failed to ask the launcher for more time to stop the apps; the launcher may kill fleetd before they have stopped',
    )
  }
}

/** Terminates the launcher, which would otherwise treat fleetd's exit during a self-upgrade as a crash. */
export function stopLauncher(log: Logger): void {
  if (process.env.FLEET_LAUNCHER === undefined) return
  try {
    // Check that the parent is still the launcher: if the launcher has died, the parent is init.
    const { ppid } = process
    if (readFileSync(`/proc/${ppid}/cmdline`, 'utf8').includes('fleetd-launcher')) process.kill(ppid, 'SIGTERM')
  } catch (error) {
    log.warn({ err: error }, 'failed to stop the launcher; it may start fleetd again')
  }
}

import { existsSync } from 'node:fs'
import { readlink, rename, rm, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { wallClock } from '../../base/clock.ts'
import { syncDirectory, unlessMissing, writeDurably } from '../../base/state/index.ts'
import { pause } from '../../base/time-limit.ts'
import { createBaseDriver, type DriverInit } from './base-driver.ts'
import type { ServiceConfig } from './config.ts'
import type { Driver } from './driver.ts'
import { createUnit, isSystemStopping, type UnitState } from './systemd-unit.ts'

/** How often the unit's state is polled. Each poll runs systemctl for a few milliseconds. */
const POLL_INTERVAL_MS = 2_000
/** How many consecutive polls may fail. Polls fail while systemd restarts itself, although the unit keeps running. */
const MAX_UNANSWERED = 2

/**
 * The `service` driver: systemd runs the program. The operator's unit refers to `link` (by default `current` in the
 * layer's directory). A flip points the link at the other slot and restarts the unit.
 */
export const createServiceDriver = (config: ServiceConfig, init: DriverInit): Driver =>
  createBaseDriver(config, init, ({ slots, changed }) => {
    const unit = createUnit(config.unit, config.scope, config.timeout)
    const link = config.link ?? join(init.directory, 'current')
    /**
     * A marker file for a pending restart, created before the link changes and removed once the unit has restarted. It
     * is needed because systemd cannot report which slot the unit is running from.
     */
    const due = join(init.directory, 'restart-due')
    const life = new AbortController()
    let seen: UnitState = {
      state: 'stopped',
      reason: 'the unit has not been checked yet',
      pid: undefined,
      invocation: '',
    }
    let run = 0
    let flippedAt: number | undefined
    let unanswered = 0
    let watching: Promise<void> = Promise.resolve()

    const see = (next: UnitState): void => {
      const before = seen
      seen = next
      if (next.invocation !== before.invocation) run += 1
      if (next.state !== before.state || next.reason !== before.reason || next.invocation !== before.invocation)
        changed()
    }
    const poll = async (): Promise<void> => {
      try {
        see(await unit.poll())
        unanswered = 0
      } catch (error) {
        unanswered += 1
        if (unanswered > MAX_UNANSWERED)
          see({ ...seen, state: 'stopped', reason: (error as Error).message, pid: undefined })
      }
    }
    const watch = async (): Promise<void> => {
      while (!life.signal.aborted) {
        if (slots.current().digest !== undefined) await poll()
        await pause(POLL_INTERVAL_MS, life.signal)
      }
    }

    /** Points the symlink that the systemd unit uses at the current slot. */
    const point = async (): Promise<void> => {
      const { directory } = slots.current()
      if (directory === undefined) return
      const before = await unlessMissing(readlink(link))
      if (before === directory) return
      await writeDurably(due, '')
      const next = `${link}.new`
      await rm(next, { force: true })
      await symlink(directory, next)
      await rename(next, link)
      await syncDirectory(dirname(link))
    }
    const journal = async (bytes: number, sinceMs?: number): Promise<string> =>
      (await unit.journal(Math.max(1, Math.ceil(bytes / 80)), sinceMs)).slice(-bytes)
    const restarted = (): Promise<void> => rm(due, { force: true })

    return {
      async start() {
        if (slots.current().directory !== undefined) {
          // Point the symlink at the current slot. A daemon that was killed while switching slots may have left it
          // wrong.
          await point()
          // Do not await the start: a unit that hangs would block the daemon's startup, and so prevent a rollback.
          const started = existsSync(due) ? unit.restart().then(restarted) : unit.start()
          started.catch(error =>
            init.log.error({ err: error }, `layer ${init.layer}: unit ${config.unit} could not be started`),
          )
        }
        watching = watch()
      },
      async stop(leaveRunning) {
        life.abort()
        await watching
        if (!leaveRunning && slots.current().directory !== undefined) await unit.stop()
      },
      async halt() {
        if (slots.current().directory === undefined) return
        // During a system shutdown, let systemd stop the unit. A unit that is ordered to start before fleetd stops only
        // after fleetd has exited, so waiting for that unit here would deadlock.
        if (!(await isSystemStopping())) await unit.stop()
      },
      async restart() {
        await unit.restart()
        await poll()
      },
      async flip(image) {
        await poll()
        const before = { slot: slots.current().slot ?? null, ...seen }
        flippedAt = wallClock()
        await slots.use(image)
        try {
          await point()
        } catch (error) {
          // The unit still runs the old slot, so the new one must not be reported as current.
          await slots.correct(before.slot)
          run += 1
          changed()
          throw error
        }
        seen = { ...seen, state: 'starting', reason: `unit ${config.unit} is being restarted` }
        changed()
        const refused: Error | undefined = await unit.restart().then(
          () => undefined,
          error => error,
        )
        await restarted()
        await poll()
        if (refused === undefined) return
        // Retry the poll: after a failed restart, systemctl may briefly be unable to report the unit's state too.
        while (unanswered > 0 && unanswered <= MAX_UNANSWERED) {
          await pause(POLL_INTERVAL_MS / 4, life.signal)
          await poll()
        }
        init.log.warn({ err: refused }, `layer ${init.layer}: unit ${config.unit} could not be restarted`)
        // If systemd never attempted the restart, the old program is still running, so switch back to the old slot.
        // Otherwise leave the outcome to the health checks and the deadline, as for a program that crashes.
        if (before.state !== 'running' || seen.state !== 'running' || seen.invocation !== before.invocation) return
        await slots.correct(before.slot)
        await point()
        await restarted()
        // Increment the run number, which makes the health checks start again, now against the old slot.
        run += 1
        changed()
        throw refused
      },
      state: () => ({ state: seen.state, reason: seen.reason, pid: seen.pid, run }),
      async hasExitedUnnoticed() {
        const before = seen
        see(await unit.poll())
        return before.state === 'running' && (seen.state !== 'running' || seen.invocation !== before.invocation)
      },
      output: bytes => journal(bytes),
      outputSinceFlip: bytes => journal(bytes, flippedAt),
    }
  })

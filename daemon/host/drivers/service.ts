import { existsSync } from 'node:fs'
import { readlink, rename, rm, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { syncDirectory, writeDurably } from '../../base/state/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { ServiceConfig } from './config.ts'
import type { Driver } from './driver.ts'
import { createSlotted, type DriverInit } from './slotted.ts'
import { createUnit, type UnitState } from './unit.ts'

/** How often systemd is asked how the unit is: each is a process of a few milliseconds. */
const LOOK_EVERY = 2_000
/** So many looks in a row may go without an answer: systemd itself starts anew now and then, which says nothing of the unit. */
const MAX_UNANSWERED = 2

/**
 * The `service` driver: systemd runs what is in the slot. The operator's unit names the link (`link`, by default `current` in the layer's
 * directory); a flip has it point to the other slot and restarts the unit.
 */
export const createServiceDriver = (config: ServiceConfig, init: DriverInit): Driver =>
  createSlotted(config, init, ({ slots, changed }) => {
    const unit = createUnit(config.unit, config.scope, config.timeout)
    const link = config.link ?? join(init.directory, 'current')
    /** There from before the link moves until systemd has been asked to restart the unit: systemd does not tell which slot it runs. */
    const due = join(init.directory, 'restart-due')
    const life = new AbortController()
    let seen: UnitState = { state: 'stopped', reason: 'the unit was not looked at yet', pid: undefined, invocation: '' }
    let run = 0
    let unanswered = 0
    let watching: Promise<void> = Promise.resolve()

    const see = (next: UnitState): void => {
      const before = seen
      seen = next
      if (next.invocation !== before.invocation) run += 1
      if (next.state !== before.state || next.reason !== before.reason || next.invocation !== before.invocation)
        changed()
    }
    const look = async (): Promise<void> => {
      try {
        see(await unit.look())
        unanswered = 0
      } catch (error) {
        unanswered += 1
        if (unanswered > MAX_UNANSWERED)
          see({ ...seen, state: 'stopped', reason: (error as Error).message, pid: undefined })
      }
    }
    const watch = async (): Promise<void> => {
      while (!life.signal.aborted) {
        if (slots.current().digest !== undefined) await look()
        await pause(LOOK_EVERY, life.signal)
      }
    }

    /** Has the link lead to the current slot. */
    const point = async (): Promise<void> => {
      const { directory } = slots.current()
      if (directory === undefined) return
      const before = await readlink(link).catch((error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT') return undefined
        throw error
      })
      if (before === directory) return
      await writeDurably(due, '')
      const next = `${link}.new`
      await rm(next, { force: true })
      await symlink(directory, next)
      await rename(next, link)
      await syncDirectory(dirname(link))
    }
    const restarted = (): Promise<void> => rm(due, { force: true })

    return {
      async start() {
        if (slots.current().directory !== undefined) {
          // A daemon that was killed in a flip left the unit on the other slot.
          await point()
          // Not waited for: a unit that hangs while it starts would hold up the daemon, and with it the way back.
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
      async restart() {
        await unit.restart()
        await look()
      },
      async flip(image) {
        await look()
        const before = { slot: slots.current().slot ?? null, ...seen }
        await slots.use(image)
        try {
          await point()
        } catch (error) {
          // The unit is still that of before, and nobody may take it for the new one.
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
        await look()
        if (refused === undefined) return
        // What did not restart the unit may not say how it is either, for a moment.
        while (unanswered > 0 && unanswered <= MAX_UNANSWERED) {
          await pause(LOOK_EVERY / 4, life.signal)
          await look()
        }
        init.log.warn({ err: refused }, `layer ${init.layer}: unit ${config.unit} could not be restarted`)
        // Where it was not even tried, what ran before still runs. Otherwise the checks and the deadline have the say now, as with a program that ends by itself.
        if (before.state !== 'running' || seen.state !== 'running' || seen.invocation !== before.invocation) return
        await slots.correct(before.slot)
        await point()
        await restarted()
        // Its checks begin anew, in its own slot.
        run += 1
        changed()
        throw refused
      },
      state: () => ({ state: seen.state, reason: seen.reason, pid: seen.pid, run }),
      output: async bytes => (await unit.journal(Math.max(1, Math.ceil(bytes / 80)))).slice(-bytes),
    }
  })

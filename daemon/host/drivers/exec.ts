import { join } from 'node:path'
import * as z from 'zod'
import { type Digest, FleetError, parseDigest } from '../../../protocol/index.ts'
import { PLAIN_FILES, type SparedFiles } from '../../base/state/index.ts'
import { createBaseDriver, type DriverInit } from './base-driver.ts'
import type { ExecConfig } from './config.ts'
import { type Driver, flipFailure } from './driver.ts'
import { runInstallCommand } from './install-command.ts'
import { createProgramRecord } from './process/program-record.ts'

/**
 * The `exec` driver: the operator's commands install the image, for example by switching partitions, setting a
 * bootloader variable or calling an API. fleetd unpacks the image, decides when to switch and records which is current.
 * The commands must be idempotent, because they run again after a crash or reboot.
 */
export function createExecDriver(config: ExecConfig, init: DriverInit): Driver {
  const { health, ...rest } = config
  const checks = [
    ...rest.checks,
    ...(health === undefined ? [] : [{ ...HEALTH, ...health, name: 'health', exec: health.run }]),
  ]
  return createBaseDriver({ ...rest, checks }, init, ({ slots, environment, changed }) => {
    const { files = PLAIN_FILES } = init
    const record = join(init.directory, 'step.json')
    // Commands that change the host outlive the daemon. Only their timeout kills them.
    const detached = {
      record: createProgramRecord(join(init.directory, 'command.json')),
      outputFile: join(init.directory, 'command.log'),
    }
    let pending: PendingCommand | undefined
    let run = 1

    const step = (
      name: keyof typeof STEPS | 'prepare',
      image: Digest,
      cwd: string,
      signal?: AbortSignal,
    ): Promise<void> =>
      runInstallCommand(config[name], {
        ...{ name, cwd, log: init.log, env: { ...environment(image), FLEET_DIRECTORY: cwd } },
        ...(signal === undefined ? { detached } : { signal }),
      })
    const savePending = async (next: PendingCommand | undefined): Promise<void> => {
      if (next === undefined) await files.remove(record)
      else await files.write(record, JSON.stringify(next))
      pending = next
      changed()
    }
    /** Chooses `switch` or `undo`. An interrupted command is repeated; a rollback runs the opposite command. */
    const commandFor = (image: Digest): PendingCommand['step'] => {
      const { digest, previous } = slots.current()
      if (config.undo === undefined) return 'switch'
      if (pending?.image === image) return pending.step
      if (digest === image) return pending === undefined ? 'switch' : STEPS[pending.step]
      return previous === image ? 'undo' : 'switch'
    }
    /** A rollback that an earlier daemon started and this one resumes. */
    let unfinished: Promise<void> = Promise.resolve()
    const goTo = async (image: Digest): Promise<void> => {
      const command = commandFor(image)
      const before = pending
      await savePending({ step: command, image })
      try {
        await step(command, image, join(init.directory, 'slots', slots.find(image)!))
      } catch (error) {
        // A busy command has changed nothing.
        if (flipFailure(error).why === 'busy') await savePending(before)
        throw error
      }
      await slots.use(image)
      run += 1
      await savePending(undefined)
    }

    return {
      async start() {
        pending = await readPending(record, files)
        changed()
        if (pending === undefined || pending.image !== slots.current().digest) return
        // Nothing else retries a rollback to the current image. It may be slow, so startup does not wait for it.
        unfinished = goTo(pending.image).catch(error =>
          init.log.error(
            { err: error },
            `layer ${init.layer}: failed to resume the rollback that a restart interrupted`,
          ),
        )
      },
      // Nothing to stop: what the commands installed outlives fleetd.
      stop: async () => undefined,
      restart: async () => undefined,
      prepare: (image, directory, signal) => step('prepare', image, directory, signal),
      async flip(image) {
        await unfinished
        await goTo(image)
      },
      async resume(image) {
        await unfinished
        if (pending !== undefined) await goTo(image)
      },
      state() {
        if (pending === undefined)
          return { state: 'running', reason: 'the switch to the image is complete', pid: undefined, run }
        const reason = `command ${pending.step} for image ${pending.image.slice(0, 12)} has not completed`
        return { state: 'starting', reason, pid: undefined, run }
      },
      output: async () => '',
    }
  })
}

/** A command that started and has not succeeded. It may have done part of its work, or all of it before a reboot. */
interface PendingCommand {
  readonly step: keyof typeof STEPS
  readonly image: Digest
}
/** Maps each command to its opposite. */
const STEPS = { switch: 'undo', undo: 'switch' } as const

const pendingSchema: z.ZodType<PendingCommand> = z.object({
  step: z.enum(['switch', 'undo']),
  image: z
    .string()
    .regex(/^[0-9a-f]{64}$/)
    .transform(parseDigest),
})

/** Throws `corrupt` if the file is damaged and `files` cannot report that. */
async function readPending(path: string, files: SparedFiles): Promise<PendingCommand | undefined> {
  const text = (await files.read(path))?.toString()
  if (text === undefined) return undefined
  try {
    return pendingSchema.parse(JSON.parse(text))
  } catch (cause) {
    if (await files.discard(path)) return undefined
    throw new FleetError('corrupt', `${path} is damaged; check which image the host runs, then remove the file`, {
      cause,
    })
  }
}

const HEALTH = { interval: 1_000, failures: 3, successes: 1 }

import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import * as z from 'zod'
import { type Digest, FleetError, parseDigest } from '../../../protocol/index.ts'
import { writeDurably } from '../../base/state/index.ts'
import type { ExecConfig } from './config.ts'
import { type Driver, flipFailure } from './driver.ts'
import { createProgramRecord } from './program-record.ts'
import { createSlotted, type DriverInit } from './slotted.ts'
import { runStep } from './step.ts'

/**
 * The `exec` driver: the operator's own commands bring the host to an image, whatever that takes: the other of two partitions, a bootloader's
 * variable, a kernel, somebody's API. fleetd unpacks the image, says when, and remembers which is current. Each command may be run
 * again after a crash or a reboot in its middle, so it has to be one that may.
 */
export function createExecDriver(config: ExecConfig, init: DriverInit): Driver {
  const { health, ...rest } = config
  const checks = [
    ...rest.checks,
    ...(health === undefined ? [] : [{ ...HEALTH, ...health, name: 'health', exec: health.run }]),
  ]
  return createSlotted({ ...rest, checks }, init, ({ slots, environment, changed }) => {
    const record = join(init.directory, 'step.json')
    // Nothing but its timeout ends what changes the host, the end of this daemon neither.
    const lasting = {
      record: createProgramRecord(join(init.directory, 'command.json')),
      outputFile: join(init.directory, 'command.log'),
    }
    let begun: Begun | undefined
    let run = 1

    const step = (
      name: keyof typeof STEPS | 'prepare',
      image: Digest,
      cwd: string,
      signal?: AbortSignal,
    ): Promise<void> =>
      runStep(config[name], {
        ...{ name, cwd, log: init.log, env: { ...environment(image), FLEET_DIRECTORY: cwd } },
        ...(signal === undefined ? { lasting } : { signal }),
      })
    const note = async (next: Begun | undefined): Promise<void> => {
      if (next === undefined) await rm(record, { force: true })
      else await writeDurably(record, JSON.stringify(next))
      begun = next
      changed()
    }
    /** Back to what is current, or was before it, leads the opposite of the way that was gone; what was begun goes on as it began. */
    const wayTo = (image: Digest): Begun['step'] => {
      const { digest, previous } = slots.current()
      if (config.undo === undefined) return 'switch'
      if (begun?.image === image) return begun.step
      if (digest === image) return begun === undefined ? 'switch' : STEPS[begun.step]
      return previous === image ? 'undo' : 'switch'
    }
    /** The way back that a daemon before this one had begun. */
    let unfinished: Promise<void> = Promise.resolve()
    const goTo = async (image: Digest): Promise<void> => {
      const way = wayTo(image)
      const before = begun
      await note({ step: way, image })
      try {
        await step(way, image, join(init.directory, 'slots', slots.find(image)!))
      } catch (error) {
        // Who is busy has done nothing yet.
        if (flipFailure(error).why === 'busy') await note(before)
        throw error
      }
      await slots.use(image)
      run += 1
      await note(undefined)
    }

    return {
      async start() {
        begun = await readBegun(record)
        changed()
        if (begun === undefined || begun.image !== slots.current().digest) return
        // Whoever goes back to what is current is not asked to again. It may take long, and the daemon has to start.
        unfinished = goTo(begun.image).catch(error =>
          init.log.error({ err: error }, `layer ${init.layer}: the way back that was begun before the restart failed`),
        )
      },
      // What the commands have brought about outlives fleetd.
      stop: async () => undefined,
      restart: async () => undefined,
      prepare: (image, directory, signal) => step('prepare', image, directory, signal),
      async flip(image) {
        await unfinished
        await goTo(image)
      },
      async mend(image) {
        await unfinished
        if (begun !== undefined) await goTo(image)
      },
      state() {
        if (begun === undefined) return { state: 'running', reason: 'the image was switched to', pid: undefined, run }
        const reason = `command ${begun.step} was begun for image ${begun.image.slice(0, 12)} and is not done`
        return { state: 'starting', reason, pid: undefined, run }
      },
      output: async () => '',
    }
  })
}

/** A command that was begun and has not succeeded: it may have done a part of its work, or all of it before a reboot. */
interface Begun {
  readonly step: keyof typeof STEPS
  readonly image: Digest
}
/** Each with what leads the other way. */
const STEPS = { switch: 'undo', undo: 'switch' } as const

const begunSchema: z.ZodType<Begun> = z.object({
  step: z.enum(['switch', 'undo']),
  image: z
    .string()
    .regex(/^[0-9a-f]{64}$/)
    .transform(parseDigest),
})

/** Throws `corrupt` where it cannot be told what was begun. */
async function readBegun(path: string): Promise<Begun | undefined> {
  const text = await readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined
    throw error
  })
  if (text === undefined) return undefined
  try {
    return begunSchema.parse(JSON.parse(text))
  } catch (cause) {
    throw new FleetError('corrupt', `${path} is damaged; see which image the host really runs, then remove the file`, {
      cause,
    })
  }
}

const HEALTH = { interval: 1_000, failures: 3, successes: 1 }

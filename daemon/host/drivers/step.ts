import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import { FleetError } from '../../../protocol/index.ts'
import { identify, isAlive, type ProcessIdentity } from '../../base/state/index.ts'
import type { StepConfig } from './config.ts'
import { busy } from './driver.ts'
import { type HookRun, runHook } from './hooks.ts'
import { signalGroup } from './process-group.ts'
import { type ProgramRecord, RUN_VARIABLE } from './program-record.ts'

/** How often it is looked whether a command of an earlier daemon has ended. Milliseconds. */
const LOOK_EVERY = 250

/** Where a command that outlives the daemon is written down, so that the next one does not run another beside it. */
export interface Lasting {
  readonly record: ProgramRecord
  readonly outputFile: string
}

/**
 * Runs one of the operator's commands that bring a layer to an image. Does nothing where there is none. Throws what `busy` makes on exit 75, `unavailable` when it
 * failed. Without a signal nothing but its own timeout ends it: half a step helps nobody.
 */
export async function runStep(
  step: StepConfig | undefined,
  setting: {
    readonly name: string
    readonly cwd: string
    readonly env: Readonly<Record<string, string>>
    readonly log: Logger
    readonly signal?: AbortSignal
    readonly lasting?: Lasting
  },
): Promise<void> {
  if (step === undefined) return
  const { name, cwd, env, log, signal = new AbortController().signal, lasting } = setting
  const run = { command: step.run, cwd, env, timeout: step.timeout, signal }
  const { answer, reason, output } = await (lasting === undefined ? runHook(run) : runLasting(run, lasting))
  log[answer === 'failed' ? 'warn' : 'info']({ command: name, answer, output }, `command ${name}: ${reason}`)
  if (answer === 'busy') throw busy(`command ${name} is busy: ${reason}`)
  if (answer === 'failed') throw new FleetError('unavailable', `command ${name}: ${reason}`)
}

async function runLasting(run: HookRun, { record, outputFile }: Lasting): ReturnType<typeof runHook> {
  const earlier = await record.find()
  if (earlier !== undefined) await untilOver(earlier.process, run.timeout)
  const name = randomUUID()
  await record.begin(name, run.cwd)
  let written: Promise<void> | undefined
  try {
    return await runHook({
      ...run,
      outputFile,
      env: { ...run.env, [RUN_VARIABLE]: name },
      onStart(pid) {
        written = identify(pid).then(found => (found === undefined ? undefined : record.complete(name, run.cwd, found)))
      },
    })
  } finally {
    await written?.catch(() => undefined)
    await record.clear()
  }
}

/** Its own timeout went with the daemon that had set it. */
async function untilOver(command: ProcessIdentity, timeout: number): Promise<void> {
  const end = performance.now() + timeout
  while (await isAlive(command)) {
    if (performance.now() > end) await signalGroup(command, 'SIGKILL')
    await sleep(LOOK_EVERY)
  }
}

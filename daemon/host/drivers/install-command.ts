import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import { FleetError } from '../../../protocol/index.ts'
import { runCommand } from '../../base/command.ts'
import { identify, isAlive, type ProcessIdentity } from '../../base/state/index.ts'
import type { InstallCommandConfig } from './config.ts'
import { busy } from './driver.ts'
import { describeCommandEnd, type HookRun, runHook } from './hooks.ts'
import { signalGroup } from './process/process-group.ts'
import { type ProgramRecord, RUN_VARIABLE } from './process/program-record.ts'

/** How often to check whether a command started before the last daemon restart has exited. */
const POLL_INTERVAL_MS = 250
const MAX_ANSWER_CHARS = 1024

/**
 * The files that track a command across daemon restarts. `record` stops a restarted daemon from starting a second copy
 * of the command.
 */
export interface DetachedFiles {
  readonly record: ProgramRecord
  readonly outputFile: string
}

/**
 * Runs one of the operator's install commands, if it is configured. Throws `busy()` on exit 75 and `unavailable` on
 * failure. If no abort signal is given, only the timeout kills the command, so that the host is not left half changed.
 */
export async function runInstallCommand(
  step: InstallCommandConfig | undefined,
  options: {
    readonly name: string
    readonly cwd: string
    readonly env: Readonly<Record<string, string>>
    readonly log: Logger
    readonly signal?: AbortSignal
    readonly detached?: DetachedFiles
  },
): Promise<void> {
  if (step === undefined) return
  const { name, cwd, env, log, signal = new AbortController().signal, detached } = options
  const run = { command: step.run, cwd, env, timeout: step.timeout, signal }
  const { answer, reason, output } = await (detached === undefined ? runHook(run) : runDetached(run, detached))
  log[answer === 'failed' ? 'warn' : 'info']({ command: name, answer, output }, `command ${name}: ${reason}`)
  if (answer === 'busy') throw busy(`command ${name} is busy: ${reason}`)
  if (answer === 'failed') throw new FleetError('unavailable', `command ${name}: ${reason}`)
}

/** Runs a command and returns its standard output. Throws `unavailable` if it fails. */
export async function outputOf(
  { run: command, timeout }: InstallCommandConfig,
  { name, cwd, env }: { readonly name: string; readonly cwd: string; readonly env: Readonly<Record<string, string>> },
): Promise<string> {
  const printed = { stdout: '', stderr: '' }
  const ended = await runCommand({
    command,
    timeout,
    cwd,
    env,
    signal: new AbortController().signal,
    onOutput(stream, chunk) {
      printed[stream] = (printed[stream] + chunk.toString()).slice(-MAX_ANSWER_CHARS)
    },
  })
  if (ended.end === 'exited' && ended.code === 0) return printed.stdout.trim()
  const why = [describeCommandEnd(ended, { timeout, cwd }), printed.stderr.trim()].filter(Boolean).join(': ')
  throw new FleetError('unavailable', `command ${name}: ${why}`)
}

async function runDetached(run: HookRun, { record, outputFile }: DetachedFiles): ReturnType<typeof runHook> {
  const earlier = await record.find()
  if (earlier !== undefined) await waitForExit(earlier.process, run.timeout)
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

/** Waits for a command that an earlier daemon started, and enforces its timeout in that daemon's place. */
async function waitForExit(command: ProcessIdentity, timeout: number): Promise<void> {
  const end = performance.now() + timeout
  while (await isAlive(command)) {
    if (performance.now() > end) await signalGroup(command, 'SIGKILL')
    await sleep(POLL_INTERVAL_MS)
  }
}

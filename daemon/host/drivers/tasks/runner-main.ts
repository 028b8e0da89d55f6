// The entry point of `fleetd-task-runner.js`, which runs one task from a `TaskSpec` on standard input. The runner is a
// separate process, so that it can keep running the task, enforce the timeout and record the exit code while fleetd
// restarts.
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, writeFileSync, writeSync } from 'node:fs'
import { constants } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'
import type { RunResult } from '../../../../protocol/rollouts/jobs.ts'
import { prepareSpawn } from '../../../base/spawn.ts'
import { LogWriter } from '../logs/log-writer.ts'
import { processInfo, sendSignal } from '../process/process-table.ts'
import { ATTACHED_FDS, COMMAND_FILE, RESULT_FILE, type TaskSpec } from './spec.ts'

/** Extra time for a container engine to finish after the stop timeout, and for reading a task's remaining output. */
const SLACK_MS = 2_000
const STOP_RETRY_MS = 1_000

type StopCause = 'stopped' | 'timeout'
const stopping = new AbortController()
const stop = (cause: StopCause): void => stopping.abort(cause)

/** Writes a JSON file and ignores errors, so that the runner still enforces the timeout on a full disk. */
function save({ directory }: TaskSpec, file: string, value: unknown): void {
  try {
    writeFileSync(join(directory, file), JSON.stringify(value), { mode: 0o600, flush: true })
  } catch {
    // Ignore the write error. Without a result file, the daemon reports the task's outcome as unknown.
  }
}

async function terminate({ stopCommand, stopTimeoutMs }: TaskSpec, group: number): Promise<void> {
  setTimeout(() => sendSignal(-group, 'SIGKILL'), stopTimeoutMs + (stopCommand === undefined ? 0 : SLACK_MS))
  const [program, ...args] = stopCommand ?? []
  if (program === undefined) return void sendSignal(-group, 'SIGTERM')
  // Repeat the stop command until the runner exits: the command has no effect on a container that is still starting.
  for (; ; await delay(STOP_RETRY_MS)) await once(spawn(program, args, { stdio: 'ignore' }), 'exit').catch(() => [])
}

async function copyOutput({ stdout }: ChildProcess, log: LogWriter | undefined): Promise<void> {
  for await (const bytes of stdout ?? []) await log?.write(bytes)
}

async function supervise(spec: TaskSpec, log: LogWriter | undefined): Promise<RunResult> {
  const start = await prepareSpawn(spec.launch)
  if (stopping.signal.aborted) return { outcome: 'stopped', code: null }
  const child = start(log === undefined ? Object.values(ATTACHED_FDS) : ['ignore', 'pipe', 'ignore'])
  const exited = once(child, 'exit') as Promise<[number | null, NodeJS.Signals | null]>
  if (child.pid === undefined) await exited
  const pid = child.pid!
  save(spec, COMMAND_FILE, { pid, startTime: processInfo(pid)?.startTime })
  if (log === undefined) for (const fd of Object.values(ATTACHED_FDS)) closeSync(fd)
  else setTimeout(stop, spec.detached!.timeoutMs, 'timeout')
  stopping.signal.addEventListener('abort', () => void terminate(spec, pid))
  const copied = copyOutput(child, log)
  const [code, signal] = await exited
  const outcome = (stopping.signal.reason as StopCause | undefined) ?? 'exited'
  // Stop the command's background processes, which would keep its output pipe open.
  sendSignal(-pid, 'SIGTERM')
  await Promise.race([copied, delay(SLACK_MS)])
  return { outcome, code: code ?? 128 + constants.signals[signal!] }
}

async function run(spec: TaskSpec): Promise<RunResult> {
  const log = spec.detached && (await LogWriter.open(spec.detached.log, true))
  try {
    return await supervise(spec, log)
  } catch (error) {
    const message = Buffer.from(`fleetd: cannot start the command: ${(error as Error).message}\n`)
    await (log === undefined ? writeSync(ATTACHED_FDS.stderr, message) : log.write(message))
    return { outcome: 'not-started', code: null }
  } finally {
    await log?.close()
  }
}

for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) process.on(signal, () => stop('stopped'))
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()
const first = await lines.next()
if (first.done !== true) {
  const spec = JSON.parse(first.value) as TaskSpec
  if (spec.detached === undefined) void lines.next().finally(() => stop('stopped'))
  save(spec, RESULT_FILE, await run(spec))
}
process.exit(0)

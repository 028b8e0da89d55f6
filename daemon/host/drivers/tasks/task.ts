import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Readable, Writable } from 'node:stream'
import * as z from 'zod'
import { fields, type RunResult, runResultSchema, settings } from '../../../../protocol/index.ts'
import { bootId, isAlive, type ProcessIdentity } from '../../../base/state/index.ts'
import { pause } from '../../../base/time-limit.ts'
import { spawnHelper } from '../process/helper.ts'
import { signalGroup } from '../process/process-group.ts'
import { hasVariable, listProcesses, processInfo, sendSignal } from '../process/process-table.ts'
import type { OneOff } from '../runtime.ts'
import { ATTACHED_FDS, COMMAND_FILE, RESULT_FILE, TASK_VARIABLE } from './spec.ts'
import type { TerminalSize } from './streams.ts'

// The files and processes of one task.

export const RECORD_FILE = 'task.json'
const POLL_MS = 250

const identity = z.object({ pid: z.number().int().min(2), startTime: z.string() })
const recordSchema = z.object({
  slot: z.string(),
  runtime: z.enum(['process', 'container']),
  /** The job run that this task executes. Absent for a one-off command. */
  run: z.object({ job: settings.jobName, due: fields.counter, id: fields.counter }).optional(),
  /** The instance that the command runs in. Absent unless it came from `fleetctl exec`. */
  inside: z.enum(['blue', 'green']).optional(),
  runner: identity,
  boot: z.string(),
})
/** The record of a task, written to disk before its command starts. */
export type TaskRecord = z.infer<typeof recordSchema>

/** Reads and validates a JSON file. Returns undefined if it is missing or damaged. */
const readJson = <T>(directory: string, file: string, schema: z.ZodType<T>): Promise<T | undefined> =>
  readFile(join(directory, file), 'utf8')
    .then(text => schema.parse(JSON.parse(text)))
    .catch(() => undefined)

export const readRecord = (directory: string): Promise<TaskRecord | undefined> =>
  readJson(directory, RECORD_FILE, recordSchema)

export interface TaskStreams {
  readonly stdin: Writable
  readonly stdout: Readable
  readonly stderr: Readable
  resize(size: TerminalSize): void
}

/** Starts a task runner process, which waits for a `TaskSpec` on its standard input. */
export async function startRunner(isAttached: boolean): Promise<ChildProcess> {
  const extra = isAttached ? Object.values(ATTACHED_FDS).map(() => 'pipe' as const) : []
  const child = await spawnHelper('fleetd-task-runner.js', [], {}, ['pipe', 'ignore', 'ignore', ...extra])
  // Ignore stream errors such as EPIPE, because a command need not read its input.
  for (const stream of child.stdio) stream?.on('error', () => undefined)
  return child
}

export function streamsOf({ stdio }: ChildProcess): TaskStreams {
  const all: readonly unknown[] = stdio
  const sizes = all[ATTACHED_FDS.resize] as Writable
  return {
    stdin: all[ATTACHED_FDS.stdin] as Writable,
    stdout: all[ATTACHED_FDS.stdout] as Readable,
    stderr: all[ATTACHED_FDS.stderr] as Readable,
    resize: ({ rows, columns }) => void (sizes.writableNeedDrain || sizes.write(`${rows} ${columns}\n`)),
  }
}

export const exitOf = (child: ChildProcess): Promise<unknown> =>
  child.exitCode === null && child.signalCode === null ? once(child, 'exit') : Promise.resolve()

/** Waits for a runner that an earlier daemon started, or until the signal aborts. */
export async function untilGone({ runner, boot }: TaskRecord, signal: AbortSignal): Promise<void> {
  if (boot !== (await bootId())) return
  while (!signal.aborted && (await isAlive(runner))) await pause(POLL_MS, signal)
}

export async function stopRunner({ runner, boot }: TaskRecord): Promise<void> {
  if (boot === (await bootId()) && (await isAlive(runner))) sendSignal(runner.pid, 'SIGTERM')
}

/** Kills a task's remaining processes and returns its result. Call after its runner has exited. */
export async function cleanUp(id: string, directory: string, record: TaskRecord, oneOff: OneOff): Promise<RunResult> {
  const command: ProcessIdentity | undefined = await readJson(directory, COMMAND_FILE, identity)
  if (command !== undefined && record.boot === (await bootId())) await signalGroup(command, 'SIGKILL')
  for (const pid of listProcesses()) if (await hasVariable(pid, TASK_VARIABLE, id)) sendSignal(pid, 'SIGKILL')
  const result = (await readJson(directory, RESULT_FILE, runResultSchema)) ?? { outcome: 'lost', code: null }
  const cause = result.outcome === 'exited' && result.code !== 0 ? await oneOff.exitCause() : undefined
  return { ...result, outcome: cause ?? result.outcome }
}

/** Finds the processes that `cleanUp` would kill, unless they only belong to a container engine's client. */
export async function processesOf(id: string, directory: string): Promise<number[]> {
  if ((await readRecord(directory))?.runtime !== 'process') return []
  const command = await readJson(directory, COMMAND_FILE, identity)
  const found: number[] = []
  for (const pid of listProcesses())
    if ((command && processInfo(pid)?.group === command.pid) || (await hasVariable(pid, TASK_VARIABLE, id)))
      found.push(pid)
  return found
}

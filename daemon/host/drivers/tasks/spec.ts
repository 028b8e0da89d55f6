import type { Launch } from '../../../base/spawn.ts'

// What the daemon and a task's runner share.

/** In the environment of a task's processes, by which those that left its process group are found. */
export const TASK_VARIABLE = 'FLEET_TASK'
/** Files that the runner writes into the task's directory: the command's pid and start time, and its `RunResult`. */
export const COMMAND_FILE = 'command.json'
export const RESULT_FILE = 'result.json'
/** The runner's descriptors for an attached task, which it passes on as the command's first four. */
export const ATTACHED_FDS = { stdin: 3, stdout: 4, stderr: 5, resize: 6 } as const

/** One line of JSON on the runner's standard input. It holds secrets, so it is in no file and no argument. */
export interface TaskSpec {
  readonly directory: string
  readonly launch: Launch
  /** Stops the command in place of SIGTERM. */
  readonly stopCommand?: readonly string[] | undefined
  readonly stopTimeoutMs: number
  /** Without this the task is attached, and is stopped when the runner's standard input ends. */
  readonly detached?: { readonly log: string; readonly timeoutMs: number } | undefined
}

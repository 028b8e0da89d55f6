import type { Launch } from '../../../base/spawn.ts'

// Types and constants shared by the daemon and the task runner process.

/** The environment variable that identifies a task's processes, even after they leave its process group. */
export const TASK_VARIABLE = 'FLEET_TASK'
/** Files that the runner writes into the task's directory: the command's pid and start time, and its `RunResult`. */
export const COMMAND_FILE = 'command.json'
export const RESULT_FILE = 'result.json'
/** The runner's descriptors for an attached task's streams. The command receives them as descriptors 0 to 3. */
export const ATTACHED_FDS = { stdin: 3, stdout: 4, stderr: 5, resize: 6 } as const

/**
 * Describes a task to its runner. It is sent as one JSON line on stdin, so that the task's secrets never appear in
 * files or command-line arguments.
 */
export interface TaskSpec {
  readonly directory: string
  readonly launch: Launch
  /** A command that stops the task, used instead of SIGTERM. */
  readonly stopCommand?: readonly string[] | undefined
  readonly stopTimeoutMs: number
  /** Settings for a detached task. If absent, the task is attached, and stops when the runner's stdin closes. */
  readonly detached?: { readonly log: string; readonly timeoutMs: number } | undefined
}

import type { Millis } from '../../../protocol/index.ts'
import type { Exit } from '../../../rollout/index.ts'

/**
 * The state of a layer's program. `backoff`: it exited and is waiting to be restarted. `completed` and `failed`: it
 * exited, and its `restart` setting leaves it at that.
 */
export interface ProgramState {
  readonly state: 'stopped' | 'starting' | 'running' | 'backoff' | 'stopping' | 'completed' | 'failed'
  readonly reason: string
  /** The pid of the program's process group leader, while the program runs. */
  readonly pid: number | undefined
  /** The last unexpected exit of a supervised program since fleetd was told to start it. */
  readonly lastExit?: ProgramExit | undefined
}

export interface ProgramExit extends Exit {
  /** Increases with each start of the program. */
  readonly run: number
  /** The time of the exit, on the driver's monotonic clock. */
  readonly at: Millis
}

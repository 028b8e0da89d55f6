// What a driver tells of its program, so that the program's use of the host can be measured.
import type { settings } from '../../../protocol/index.ts'
import type { ProcessInfo } from './process/process-table.ts'

/** Where the kernel keeps account of a running program. */
export interface Whereabouts {
  /** The process that the others descend from. */
  readonly pid: number
  /** The name of its own cgroup, should it have one. */
  readonly cgroup: string
}

/** One run of an instance. */
export interface MeteredRun {
  /** Changes with each start. */
  readonly id: string
  /** The process that fleetd started. For a container, that is the engine's client. */
  readonly pid: number
  /** May have to ask the container engine. */
  locate(): Promise<Whereabouts | undefined>
  /** Searches the whole host for a program's processes, also those that have detached. None can leave a container. */
  scan(): Promise<readonly ProcessInfo[]>
}

export interface MeteredApp {
  readonly stack: string | undefined
  readonly limits: settings.Resources | undefined
  /** FLEET_DATA, and then the volumes outside it that the app may write to. */
  readonly dataPaths: readonly string[]
  /** How often fleetd has restarted the program after a failure, since the daemon started. */
  readonly restarts: number
  readonly runs: readonly MeteredRun[]
}

import type { Logger } from 'pino'
import type { Digest, Manifest, NodeId, RunSettings } from '../../../protocol/index.ts'
import type { Shell } from '../../base/command.ts'
import type { Invocation } from './process/program.ts'
import type { Variables } from './process/program-record.ts'
import type { ExitCause } from './process/supervisor.ts'
import type { Workload } from './workload.ts'

export type { Variables }

/** What the host gives to the programs that it supervises, and what it allows them. */
export interface ProgramHost {
  /** The FLEET_ variables that describe the host. */
  variables(): Promise<Record<string, string>>
  /** The addresses at which other hosts can reach this one. Without any, no program moves to another address. */
  usableAddresses?(): readonly string[]
  /** FLEET_DATA of a layer. */
  dataDirectory(layer: string): string
  manifestOf(image: Digest): Manifest | undefined
  /** The users that releases may run as. Undefined: any but root. */
  readonly releaseUsers: readonly string[] | undefined
  readonly secrets: {
    /** The values of these versions, from this host's disk or else from its peers. */
    resolve(versions: Readonly<Record<string, Digest>>, signal: AbortSignal): Promise<Record<string, string>>
    redact(text: string): string
  }
}

/** One image in its slot, with all that is needed to run it. */
export interface ProgramInstance {
  readonly image: Digest
  readonly slot: string
  /** With this host's values in place of variables. */
  readonly run: RunSettings
  readonly fromRelease: boolean
  /** `run.env`, the secrets and the FLEET_ variables. */
  readonly env: Readonly<Record<string, string>>
}

export interface RuntimeInit {
  readonly node: NodeId
  readonly layer: string
  /** The layer's own directory. */
  readonly directory: string
  readonly host: ProgramHost
  readonly log: Logger
}

/** A command that runs to its end in a release, beside the program and without disturbing it. */
export interface OneOff {
  /** Runs `instance.run.command`, also in a slot that is not current. `stopCommand` stops it in place of a signal. */
  invocation(
    instance: ProgramInstance,
    streams: { readonly hasInput: boolean; readonly hasTerminal: boolean },
  ): Promise<Invocation & { readonly stopCommand?: readonly string[] }>
  /** Never rejects. */
  exitCause(): Promise<'out-of-memory' | undefined>
  /** Ends and deletes what it has left, also after a restart of the daemon. */
  remove(): Promise<void>
}

/** Turns the content of a slot into a process: directly, or through a container engine. Every step may be repeated. */
export interface Runtime {
  /**
   * Throws `refused`, with the remedy, if this host cannot or may not run it. Changes nothing. `run` has its variables
   * expanded.
   */
  verify(workload: Pick<Workload, 'run' | 'fromRelease'>): Promise<void>
  /** Whether the program can never change its slot, apart from private files and the paths that it may write to. */
  isConfined(workload: Pick<Workload, 'run' | 'fromRelease'>): Promise<boolean>
  /** Slow work on a slot that was just unpacked, while the old program still serves. */
  load(image: Digest, slot: string, signal: AbortSignal): Promise<void>
  /** Prepares a sealed slot for these settings. Called once before it becomes current, while nothing runs in it. */
  activate(instance: ProgramInstance, slot?: { readonly mayHavePrivateFiles: boolean }): Promise<void>
  /** Called before each start of the program, while none of it runs. */
  invocation(instance: ProgramInstance): Promise<Invocation>
  /** `id` is unique, and `directory` is for this command alone. */
  oneOff(id: string, directory: string): OneOff
  /** Called before each start of the supervised program. Returns the cgroup that enforces `run.resources`, if any. */
  limit?(run: RunSettings): Promise<string | undefined>
  /** Why `run.resources` would not be enforced on this host, or is not for the running program with this pid. */
  limitProblem?(run: RunSettings, pid?: number): Promise<string | undefined>
  /** How its hooks and `exec` checks run. Must not disturb a running program. */
  shell(instance: ProgramInstance): Promise<Shell>
  /** The checks that the image brings. They run besides those of the release. Must not disturb a running program. */
  checks?(instance: ProgramInstance): Promise<RunSettings['checks']>
  /**
   * Stops the program, also an adopted one, in place of a signal to the supervised process. Resolves when the program
   * has ended or `run.stopTimeout` has passed. It is repeated while the process lives. If it rejects, the signal is sent.
   */
  stop?(run: RunSettings): Promise<void>
  /** Asked after the program has exited by itself, before it is started again. */
  exitCause?(): Promise<ExitCause | undefined>
  /** Called after the supervised process was stopped, to end whatever outlives it. */
  stopped(): Promise<void>
  /** No slot holds the image any more. */
  unload(image: Digest): Promise<void>
}

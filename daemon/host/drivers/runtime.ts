import type { Logger } from 'pino'
import type { Digest, Manifest, NodeId, RunSettings } from '../../../protocol/index.ts'
import type { IngressDirectory } from '../ingress/directory.ts'
import type { CheckShell } from './checks/health.ts'
import type { DataOwners } from './data/data-owners.ts'
import type { Pausable } from './data/pause.ts'
import type { FreePorts } from './free-ports.ts'
import type { Whereabouts } from './metered.ts'
import type { Attached, NetworkAccess } from './private-network.ts'
import type { Colour } from './process/colours.ts'
import type { OwnUsers } from './process/own-users.ts'
import type { Invocation } from './process/program.ts'
import type { Variables } from './process/program-record.ts'
import type { ExitCause } from './process/supervisor.ts'
import type { Workload } from './workload.ts'

export type { Variables }

/** The variables, directories, secrets and permissions that the host provides to supervised programs. */
export interface ProgramHost {
  /** The FLEET_ variables that describe the host. */
  variables(): Promise<Record<string, string>>
  /**
   * The addresses at which other hosts can reach this host. If the list is empty, programs keep the host address that
   * they were last given.
   */
  usableAddresses?(): readonly string[]
  /** Returns a layer's data directory (FLEET_DATA). */
  dataDirectory(layer: string): string
  /** Absent in standby, where only the installed programs start. */
  readonly dataOwners?: DataOwners
  /** Makes fleetd 0.3 refuse the data directory. Absent in standby. */
  forbidDowngrade?(): Promise<void>
  manifestOf(image: Digest): Manifest | undefined
  /** The users that releases may run as. If undefined, any user without root-equivalent privileges is allowed. */
  readonly releaseUsers: readonly string[] | undefined
  readonly ownUsers: OwnUsers
  readonly freePorts: FreePorts
  /** Absent while the daemon is in standby, and so installs no release. */
  readonly isolation?: Isolation
  /** Absent under an unprivileged daemon. */
  readonly ports?: PortLimits | undefined
  /** Absent under an unprivileged daemon. */
  readonly network?: NetworkAccess | undefined
  readonly ingress: Pick<IngressDirectory, 'path' | 'verify' | 'configure' | 'admit'>
  readonly secrets: {
    /** Fetches the values of these secret versions from this host's disk, or else from its peers. */
    resolve(versions: Readonly<Record<string, Digest>>, signal: AbortSignal): Promise<Record<string, string>>
    redact(text: string): string
    /** Has this host redact these secrets of a stack from now on. Absent in standby, which redacts them all. */
    conceal?(storedNames: readonly string[]): Promise<void>
  }
}

/** A release that is about to be installed in a layer. */
export interface Installation {
  readonly layer: string
  readonly image: Digest
  readonly workload: Workload
}

/** Limits what a release can take from other apps, depending on who signed it. */
export interface Isolation {
  /** Throws `unauthorized` if the release takes more than the layer's `installed` workloads have, and may not. */
  verify(
    release: Installation & { readonly installed: readonly (Workload | undefined)[] },
    signal: AbortSignal,
  ): Promise<void>
  /** Whether the release must run as the app's own user. `current` is what the layer runs now. */
  needsOwnUser(release: Installation, current: Workload | undefined): Promise<boolean>
}

/** Keeps the program of an app that has a deployer key off the ports of other apps. */
export interface PortLimits {
  /** Call before a process of the app starts. Returns the cgroup to start it in, if any. Never rejects. */
  confine(layer: string, uid: number): Promise<string | undefined>
  /** Whether the port belongs to another owner than this app. */
  isClaimed(port: number, layer: string): boolean
  /** Looks at who listens on which port now. Never rejects. */
  refresh(): Promise<void>
  /** Set while the app's program listens on a port that it may not take. */
  problem(layer: string): string | undefined
  /** Explains why the running program `pid` could still take another app's connections. */
  warnings(layer: string, pid: number): Promise<string[]>
}

/** One image in its slot, with all that is needed to run it. */
export interface ProgramInstance {
  readonly image: Digest
  readonly slot: string
  /** The run settings, with variables expanded for this host. They may hold secrets. */
  readonly run: RunSettings
  readonly fromRelease: boolean
  /** Absent for a one-off command. */
  readonly colour?: Colour
  /** Set if the app is on the private network. */
  readonly attached?: Attached | undefined
  /** `run.env`, the secrets and the FLEET_ variables. */
  readonly env: Readonly<Record<string, string>>
  /** All of the release's secrets, by the names that its settings use. */
  readonly secrets?: Readonly<Record<string, string>>
}

export interface RuntimeInit {
  readonly node: NodeId
  readonly layer: string
  /** The layer's own directory. */
  readonly directory: string
  readonly host: ProgramHost
  readonly log: Logger
}

/** A command that runs to completion in a release's environment, without disturbing the release's running program. */
export interface OneOff {
  /**
   * Builds the invocation of `instance.run.command`, even in a slot that is not current. If the result includes a
   * `stopCommand`, the caller runs that instead of sending the stop signal.
   */
  invocation(
    instance: ProgramInstance,
    streams: { readonly hasInput: boolean; readonly hasTerminal: boolean },
  ): Promise<Invocation & { readonly stopCommand?: readonly string[] }>
  /** Reports whether the command ran out of memory. Never rejects. */
  exitCause(): Promise<'out-of-memory' | undefined>
  /** Stops and deletes everything that the command left behind, even after a daemon restart. */
  remove(): Promise<void>
}

/** Runs a slot's content as a process, either directly or through a container engine. Every step is safe to repeat. */
export interface Runtime {
  /**
   * Throws `refused`, with the remedy, if this host cannot or may not run the workload. Changes nothing. The variables
   * in `run` are already expanded.
   */
  verify(workload: Pick<Workload, 'run' | 'fromRelease'>): Promise<void>
  /** True if the program cannot modify its slot, except for `writable` paths and files that are not world-readable. */
  isConfined(workload: Pick<Workload, 'run' | 'fromRelease'>): Promise<boolean>
  /** Does any slow preparation of a newly unpacked slot, while the old program is still serving. */
  load(image: Digest, slot: string, signal: AbortSignal): Promise<void>
  /**
   * Prepares an unpacked, read-only slot for the instance's run settings. Called once before the slot becomes current,
   * while no program runs in it.
   */
  activate(instance: ProgramInstance, slot?: { readonly mayHavePrivateFiles: boolean }): Promise<void>
  /** Called when the daemon starts, for a program that may still be running. */
  adopt?(instance: ProgramInstance): Promise<void>
  /** Builds the program's command and environment. Called before each start, while none of its processes run. */
  invocation(instance: ProgramInstance): Promise<Invocation>
  /** Returns the uid that `invocation` gives FLEET_DATA to. Undefined if a second instance could not use the data. */
  dataOwner(instance: ProgramInstance): Promise<number | undefined>
  /** Lists the paths outside FLEET_DATA that the program may keep data in. */
  hostVolumes?(workload: Pick<Workload, 'run' | 'fromRelease'>): string[]
  /** Throws `refused` if the next workload would start without data that the current one has. Changes nothing. */
  verifyChange?(current: Workload, next: Workload): Promise<void>
  /**
   * Undoes what another release's pre-deploy command or trial has done to the current instance's mounted files. Returns
   * false, at once, if none has run since the last call.
   */
  restoreFiles?(image: Digest, run: RunSettings, instance: () => Promise<ProgramInstance>): Promise<boolean>
  /**
   * Creates a one-off command. `id` must be unique, and `directory` must not be shared with other commands. The run of a
   * one-shot app `isMain`, and takes over the app's data as a supervised program does.
   */
  oneOff(id: string, directory: string, isMain?: boolean): OneOff
  /** Like `oneOff`, but the command joins the running instance: its container, or its cgroup. */
  exec(id: string, colour: Colour): OneOff
  /** Called before each start of the supervised program. Returns the cgroup that enforces `run.resources`, if any. */
  limit?(run: RunSettings, colour: Colour): Promise<string | undefined>
  /** Explains why `run.resources` cannot be enforced on this host, or is not enforced for the running process `pid`. */
  limitProblem?(run: RunSettings, pid?: number): Promise<string | undefined>
  /** Returns the environment in which hooks and `exec` checks run. Must not disturb a running program. */
  shell(instance: ProgramInstance): Promise<CheckShell>
  /** Returns the checks that run alongside the release's, such as the image's. Must not disturb a running program. */
  checks?(instance: ProgramInstance): Promise<RunSettings['checks']>
  /**
   * Stops the program, even an adopted one, through the runtime instead of by signalling the supervised process.
   * Resolves when the program has exited or `run.stopTimeout` has passed. The supervisor repeats the call until the
   * process exits, and falls back to the stop signal if a call rejects.
   */
  stop?(run: RunSettings, colour: Colour): Promise<void>
  /** Whether the program runs. Needed if the supervised process can outlast it, as an engine's client does. */
  isRunning?(colour: Colour): Promise<boolean>
  /** Finds a running program, for which fleetd has started `pid`. Undefined while a container is starting. */
  locate(colour: Colour, pid: number): Promise<Whereabouts | undefined>
  /** Returns the app's containers, if any may be running. Stopping the processes of their clients would not pause them. */
  pausable?(): Promise<Pausable | undefined>
  /** Drops what the runtime has recorded about the files in the app's data, which were replaced. */
  forgetFiles?(): Promise<void>
  /** Returns the cause of an unexpected exit, if known. Called before the program is restarted. */
  exitCause?(colour: Colour): Promise<ExitCause | undefined>
  /** Whether an unexpected exit was the doing of the runtime, and not of the program. */
  wasInterrupted?(colour: Colour): Promise<boolean>
  /** Cleans up anything that is still running after the supervised process has been stopped. */
  stopped(colour: Colour): Promise<void>
  /** Releases the runtime's resources for an image once no slot holds it. */
  unload(image: Digest): Promise<void>
}

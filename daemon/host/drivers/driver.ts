import {
  type Digest,
  FleetError,
  type Health,
  type LayerData,
  type LayerStatus,
  type Millis,
  type NodeId,
  type RunSettings,
  toFleetError,
} from '../../../protocol/index.ts'
import type { Donor, SwitchReport, Taint } from '../../../rollout/index.ts'
import type { DataControl } from './data/control.ts'
import type { MeteredApp } from './metered.ts'
import type { PrivateInstance } from './private-network.ts'
import type { ProgramState } from './program-state.ts'
import type { Unpack, UnpackResult } from './slots/slot-writer.ts'
import type { Tasks } from './tasks/tasks.ts'

/** The result of a hook. `busy` means retry later (exit 75, EX_TEMPFAIL in sysexits.h). */
export interface HookAnswer {
  readonly answer: 'ok' | 'busy' | 'failed'
  /** For the operator: how the hook ended, with its last line of output. */
  readonly reason: string
}

export interface SlotInfo {
  /** The slot's name, a single letter starting from `a`. */
  readonly name: string
  /** Undefined while the slot is empty or being filled. */
  readonly digest: Digest | undefined
  readonly role: 'current' | 'previous' | 'kept' | 'empty'
}

/** Options for a flip, which makes another slot current. */
export interface FlipOptions {
  /** The token of the ledger permit that authorizes the flip. */
  readonly token?: number
  /** True if this switch of slots rolls back from a failed image. */
  readonly isRollback?: boolean
  /** The time allowed for the new image to become healthy, in milliseconds. */
  readonly within?: number
  /** If true and the image has run here before, reuse the settings it ran with instead of the configured ones. */
  readonly keepSettings?: boolean
  /** The id of a restart plan. The program is restarted once per plan, even if nothing else changes. */
  readonly restartFor?: Digest | undefined
  /**
   * Unpacks the image again. Used to repair a slot if a program has used its writable paths, or if files that it shares
   * with another slot were modified.
   */
  readonly unpack?: Unpack
}

export interface ReleasedService extends Omit<RunSettings['services'][string], 'port' | 'checks'> {
  readonly name: string
  readonly port: number
  /** Set on the private network. */
  readonly address?: string | undefined
  /** The result of the service's own checks. */
  readonly health: Health
  readonly reason: string
}

/** The current slot's settings that are needed outside the driver. */
export interface ActiveSettings extends Pick<RunSettings, 'drift' | 'maxAge'> {
  /** The services of the instance that gets a release's traffic. */
  readonly services: readonly ReleasedService[]
  /** The FLEET_PORT of each instance. */
  readonly ownPorts: readonly number[]
  readonly privateInstances: readonly PrivateInstance[]
  /** True if the settings come from a release instead of the host's configuration. */
  readonly fromRelease: boolean
  /** True if the configured run settings differ from the active ones. The next rollout or restart applies them. */
  readonly changed: boolean
  /**
   * Describes a host-specific variable that has changed since the program started. If set, the next `flip` (slot
   * switch) restarts the program.
   */
  readonly outdated?: string | undefined
  /** The app was undeployed, and nothing runs. */
  readonly undeployed: boolean
  /** Stays set while the host shuts down, so that its last health report has it. */
  readonly completed?: LayerStatus['completed']
  /** Set if systemd runs the program. */
  readonly unit?: string | undefined
  /** Absent unless the settings decide it. */
  readonly restartAfter?: RunSettings['restartAfter']
}

/** Builds the settings of a layer that takes them from the host's configuration, whichever image it runs. */
export const fixedSettings = ({
  drift,
  maxAge,
  unit,
}: Pick<ActiveSettings, 'drift' | 'maxAge' | 'unit'>): ActiveSettings => ({
  drift,
  maxAge,
  unit,
  services: [],
  ownPorts: [],
  privateInstances: [],
  fromRelease: false,
  changed: false,
  undeployed: false,
})

/** Starts and stops a driver. */
export interface DriverLifecycle {
  /** Loads the stored state, then adopts or starts the current slot's program. Throws `corrupt` for damaged state. */
  start(): Promise<void>
  /**
   * Stops staging and supervision. Also stops the program, unless `leaveRunning` is set. The driver cannot be used
   * afterwards.
   */
  stop(options: { leaveRunning: boolean }): Promise<void>
}

/** The steps before and after a reboot or halt of the host. They do not affect a replacement in progress. */
export interface DriverShutdown {
  /** Runs the current image's drain hook. Returns `ok` if there is no hook. */
  drainHost(signal: AbortSignal): Promise<HookAnswer>
  /** Stops the program, if fleetd runs one. It stays stopped until the daemon next starts. */
  halt(): Promise<void>
  /**
   * Undoes `drainHost` by running the undrain hook. Without a hook, restarts the program, unless it has already been
   * restarted (`isRestarted`). Throws `unavailable` on failure.
   */
  undrainHost(options: { isRestarted: boolean }, signal: AbortSignal): Promise<void>
}

/** The steps of a replacement. All are idempotent, because an interrupted step is repeated when the daemon restarts. */
export interface DriverSteps {
  /**
   * Unpacks an image into a slot. It never overwrites the current slot, and avoids the previous slot if possible. On
   * success the slot is synced and read-only; on failure it is empty. A slot that already holds the image is reused.
   * Calls run one at a time, but may overlap with flips. A driver that writes a partition passes the fraction written
   * to `onProgress`.
   */
  stage(
    image: { digest: Digest },
    unpack: (directory: string, signal: AbortSignal, donor?: Donor) => Promise<UnpackResult>,
    signal: AbortSignal,
    onProgress?: (fraction: number) => void,
  ): Promise<void>
  /**
   * Runs the ready hook, which decides whether the layer may now go out of service to switch to `image`. Returns `ok`
   * if there is no hook or nothing is installed.
   */
  ready(image: Digest, signal: AbortSignal): Promise<HookAnswer>
  /**
   * Takes the program out of service, so that stopping it affects no client. Returns `ok` if there is no hook or
   * nothing is installed.
   */
  drain(image: Digest, signal: AbortSignal): Promise<HookAnswer>
  /**
   * Returns a drained program to service by running the undrain hook, or by restarting the program if there is no hook.
   * Throws `unavailable` on failure.
   */
  undrain(signal: AbortSignal): Promise<void>
  /**
   * Makes the image's slot current and starts its program, without waiting for health checks. Does nothing if the image
   * is already current and running. A flip cannot be cancelled once begun, and a failed flip restarts the old program.
   * Throws `not-found` if no slot holds the image, `refused` if a retry cannot help, and `busy()` if the caller should
   * retry later.
   */
  flip(image: Digest, signal: AbortSignal, options?: FlipOptions): Promise<void>
  /**
   * Runs the drain hook, stops the program regardless of the hook's result, and empties the slots. Data and logs are
   * kept. An interrupted removal is completed at the next daemon start. Throws `refused` unless fleetd runs the program
   * itself. For the `agent` driver, removal instead exits the daemon, so that the packaged fleetd starts.
   */
  remove(signal: AbortSignal): Promise<void>
  /** Rolls back an update that changed only the run settings and kept the same image. */
  restoreSettings(): Promise<void>
  /**
   * Accepts the running image as final and disables automatic rollback. Called before the permit is released, and again
   * when no unfinished replacement is recorded on disk. `failed` means that the program is unhealthy, and there was no
   * previous image to roll back to.
   */
  settle(failed?: boolean): Promise<void>
  /** The id of the last restart plan that was carried out. */
  restartedFor(): Digest | undefined
  /** Restarts the program if this process of it still fails its checks, and says whether it did. */
  restartIfFailing?(pid: number): Promise<boolean>
  /**
   * Present only if the layer is the host itself. In that case `flip` launches a successor host with the image (only
   * one, even if repeated), and `undrain` terminates that successor. Only `retire` changes this host.
   */
  readonly surge?: Surge
  /**
   * Present only if a flip may reboot the host. In that case, `stage` and `flip` also accept `INSTALLED_SYSTEM`, the
   * originally installed operating system, as the image.
   */
  readonly system?: SystemSteps | undefined
  /** Present only if the layer runs releases. */
  readonly tasks?: Tasks | undefined
  /** Present only if fleetd runs the layer's program. */
  readonly overlap?: OverlapSteps | undefined
  /** Present only if fleetd runs the layer's program. */
  readonly data?: DataSteps | undefined
  /** Present only if the layer runs releases. */
  readonly dataControl?: DataControl | undefined
  /** Present only if the layer runs releases. */
  readonly names?: NameSteps | undefined
}

/**
 * Makes a release's names on the private network resolve before it runs. The apps of a stack are deployed together, and
 * one such as nginx fails if it cannot look up another when it starts.
 */
export interface NameSteps {
  /** Needs only the image's manifest. Rejects if this host cannot run the image. */
  reserve(image: Digest, signal: AbortSignal): Promise<void>
  /** Gives up the names that the current release does not have. */
  release(): Promise<void>
}

/**
 * The steps of an update that starts first. From `start` to `end`, the layer has two instances. The new one gets the
 * traffic whenever it is healthy, and `state`, `output` and `judgedHealth` describe it.
 */
export interface OverlapSteps {
  /** Whether a staged image asks to start first, and can run beside the current one. */
  isPossible(image: Digest): Promise<boolean>
  /** Starts the image beside the current one, without waiting for its checks. */
  start(image: Digest, signal: AbortSignal, options: FlipOptions): Promise<void>
  /** Waits until the old instance has had no traffic for its services' `drain` time, or has the traffic again. */
  drainOld(signal: AbortSignal): Promise<void>
  /** Makes the new instance's slot current, and stops the old one. Returns false instead if the new one does not serve. */
  promote(signal: AbortSignal, options: FlipOptions): Promise<boolean>
  /** Leaves one instance: the new one if it was promoted, and otherwise the old one. */
  end(signal: AbortSignal): Promise<void>
  /** The image of the new instance, until it is promoted. */
  candidate(): Digest | undefined
  /** The token under which the last promotion was made, until `settle`. */
  promotedUnder(): number | undefined
}

/** The data that a layer's program has stored on this host. */
export interface DataSteps {
  report(): LayerData | undefined
  /** If data that the program had is gone, says so and gives the remedy. The program does not start meanwhile. */
  loss(): Promise<string | undefined>
  /** Lets the program start on whatever data there is. */
  forget(): Promise<void>
}

export interface SystemSteps {
  /** True if a flip can return to the host's originally installed operating system. */
  readonly isRestorable: boolean
  /** Reports the outcome of the last flip. `settle` clears it. */
  report(): SwitchReport | null
  /**
   * If the host booted another image without fleetd switching to it, as in a boot loader fallback, returns the image
   * that the host ran before.
   */
  fellBackFrom(): Digest | undefined
  /** Present if fleetd itself reboots the host into a trial boot. Until `commit`, any reset boots the old system. */
  readonly trial?: { isRunning(): boolean; commit(): Promise<void> }
}

/** What is installed in a layer, and any reasons to reinstall its current slot, such as drift or a hotfix. */
export interface DriverSlots {
  current(): {
    readonly digest: Digest | undefined
    readonly slot: string | undefined
    readonly previous: Digest | undefined
    readonly directory: string | undefined
    /** When the slot became current, if known. */
    readonly since: Millis | undefined
    readonly taints: readonly Taint[]
  }
  settings(): ActiveSettings
  slots(): readonly SlotInfo[]
  /** The images that are unpacked in a slot. */
  holds(): readonly Digest[]
  /**
   * Changes the current slot's taints. A tainted slot is not reused for staging, so a reinstall unpacks the same image
   * into another slot. Switching to that slot clears the taints.
   */
  changeTaints(change: (taints: readonly Taint[]) => readonly Taint[]): Promise<void>
  /** Makes the current slot writable by its owner, for a hotfix. */
  open(): Promise<void>
}

/** The state, health and output of a layer's program. */
export interface DriverHealth {
  state(): ProgramState
  /**
   * Whether the program has exited although `state` still says that it runs. The news of an exit can take seconds, so
   * this asks whatever runs the program. If there are two instances, it is about the new one.
   */
  hasExitedUnnoticed?(): Promise<boolean>
  /** Lists the program's processes. Present only if fleetd runs the layer's program. */
  readonly pids?: (() => Promise<number[]>) | undefined
  /** Present only if fleetd runs the layer's program. Returns undefined if the app is not on this host. */
  readonly metered?: (() => MeteredApp | undefined) | undefined
  /**
   * `passing`: the program runs, every check has passed since it started, and none has reached its failure threshold.
   * `failing`: the program does not run, or a check has reached that threshold.
   * `unknown`: nothing is installed, or a check has not passed yet.
   */
  health(): { readonly health: Health; readonly reason: string }
  /**
   * Used by rollouts instead of `health`, if present. It is `unknown` for failures that must not be blamed on the
   * image, such as those just after a boot. If there are two instances, it is the new one's.
   */
  judgedHealth?(): { readonly health: Health; readonly reason: string }
  /** Calls `listener` immediately and on every change of health or state. Replaces the previous listener. */
  onHealth(listener: () => void): void
  /** Returns warnings for the operator, which may apply even to a healthy program. */
  warnings?(): Promise<string[]>
  /** The last `bytes` bytes of the program's output. With `of`, only what that image wrote since the flip to it. */
  output(bytes: number, of?: Digest): Promise<string>
}

/** Installs, runs and replaces one layer of this host. Consumers should depend only on the interfaces they need. */
export type Driver = DriverLifecycle & DriverShutdown & DriverSteps & DriverSlots & DriverHealth

/** Replacement of the whole host by a successor that is launched beside it. */
export interface Surge {
  /**
   * The health of the new host launched to replace this one, or undefined if there is none. `passing` means that the
   * new host has joined, runs the expected image and is healthy.
   */
  successor(): { readonly node: NodeId | undefined; readonly health: Health; readonly reason: string } | undefined
  /** Terminates this host permanently. */
  retire(signal: AbortSignal): Promise<void>
}

/** The error that a driver throws to be retried later, with no limit on the retries. */
export const busy = (reason: string): FleetError => new FleetError('unavailable', reason, { detail: { busy: true } })

export const notRemovable = (layer: string): FleetError =>
  new FleetError(
    'refused',
    `cannot undeploy layer ${layer}: only layers whose program fleetd supervises can be undeployed`,
  )

/** Classifies the error from a failed switch to another image, for the replacement state machine. */
export function flipFailure(error: unknown): { why: 'busy' | 'refused' | 'failed'; reason: string } {
  const { code, message, detail } = toFleetError(error)
  return { why: detail.busy === true ? 'busy' : code === 'refused' ? 'refused' : 'failed', reason: message }
}

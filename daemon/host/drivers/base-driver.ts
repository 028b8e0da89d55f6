import { mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import {
  type Digest,
  FleetError,
  type Health,
  INSTALLED_SYSTEM,
  type Launch,
  type LayerStatus,
  type NodeId,
  type Random,
} from '../../../protocol/index.ts'
import { type ImageFiles, makeWritable } from '../../../rollout/index.ts'
import type { Shell } from '../../base/command.ts'
import { type SparedFiles, writeDurably } from '../../base/state/index.ts'
import { type CheckPlan, HealthMonitor, type HealthReport } from './checks/monitor.ts'
import type { CommonConfig } from './config.ts'
import type { ActiveSettings, Driver, FlipOptions, HookAnswer, OverlapSteps, SystemSteps } from './driver.ts'
import { fixedSettings, notRemovable } from './driver.ts'
import { drainWithin, runLayerHook } from './hooks.ts'
import type { ProgramState } from './program-state.ts'
import type { Sharing, Unpack } from './slots/slot-writer.ts'
import { createSlots, type Slots } from './slots/slots.ts'
import { createStepQueues } from './step-queues.ts'

export interface DriverInit {
  readonly layer: string
  /** The layer's own directory. */
  readonly directory: string
  readonly node: NodeId
  readonly random: Random
  readonly log: Logger
  /** Stores the layer's state files, each with a backup copy. */
  readonly files?: SparedFiles
  /** A monotonic clock in milliseconds. Defaults to `performance.now`. */
  readonly now?: () => number
  /** Exits the daemon so that the launcher starts a new fleetd process. Supervised programs keep running. */
  readonly restart?: () => void
  /**
   * Information about the host that this one replaced and the host that will replace it. Only for the `instance`
   * driver.
   */
  readonly succession?: Succession
  /** Only for the `machine` driver. */
  readonly imageFiles?: ImageFiles
}

/** What the `instance` driver needs to know about this host's predecessor and successor. */
export interface Succession {
  /** This host's name for the launch and terminate commands (FLEET_HOST). */
  readonly name: string
  /** Details of this host's launch by the host that it replaces. Undefined if fleetd did not launch this host. */
  readonly launched: Pick<Launch, 'image' | 'previous'> | undefined
  /** Creates the token (`FLEET_REPLACES`) with which the new host proves that it is the successor. */
  createToken(launch: Pick<Launch, 'host' | 'image' | 'previous'>): string
  /** The member that was launched under this name to replace this host. */
  find(host: string): SuccessorMember | undefined
  /**
   * Reports that a host launched to replace this one was terminated, so that its absence is not treated as a failure.
   */
  forget(host: string): void
  /** Downloads an image to this host. */
  fetch(image: Digest, signal: AbortSignal): Promise<void>
  /** Returns the last entries of this host's audit log, which would otherwise be lost with the host's disks. */
  auditTail(): Promise<string>
}

export interface SuccessorMember {
  readonly id: NodeId
  readonly status: string
  readonly health: Health
  readonly reason: string
  readonly layers: readonly LayerStatus[]
}

/** The operations that each kind of driver implements itself. They run one at a time, and must be idempotent. */
export interface DriverRunner {
  /** Adopts or starts the current slot's program. If no program should run, stops any leftover processes. */
  start(): Promise<void>
  /** Shuts the runner down. It is not used afterwards. */
  stop(leaveRunning: boolean): Promise<void>
  /** Stops the program for a host shutdown. Omitted by drivers that have no program for fleetd to stop. */
  halt?(): Promise<void>
  /** Restarts the current slot's program. */
  restart(): Promise<void>
  /** Makes the already staged image's slot current by calling `slots.use`, then runs the image. */
  flip(image: Digest, signal: AbortSignal, options: FlipOptions): Promise<void>
  /** Calls `drain`, then stops the program and empties the slots. */
  remove?(drain: () => Promise<void>, signal: AbortSignal): Promise<void>
  /** Provided by runners whose settings vary by image. Other runners always use the layer's configuration. */
  readonly perImage?: PerImageSettings
  settle?(failed: boolean): Promise<void>
  readonly system?: SystemSteps
  readonly tasks?: Driver['tasks']
  readonly overlap?: (OverlapSteps & { judgedHealth(): HealthReport }) | undefined
  readonly data?: Driver['data']
  readonly dataControl?: Driver['dataControl']
  readonly pids?: Driver['pids']
  readonly metering?: { readonly describe: Driver['metered']; countRestart(): void }
  readonly names?: Driver['names']
  /** Cleans up after an incomplete image switch by returning to the image that is still recorded as current. */
  resume?(): Promise<void>
  /** Prepares an image after it is unpacked and before its slot is made read-only. */
  prepare?(image: Digest, directory: string, signal: AbortSignal): Promise<void>
  /** Whether `prepare` may write to the slot. Otherwise it finds the files read-only, and must leave them alone. */
  readonly prepareWrites?: boolean
  /** Returns the program's state. `run` changes with each start, so that earlier check results can be discarded. */
  state(): ProgramState & { readonly run: number }
  hasExitedUnnoticed?(): Promise<boolean>
  warnings?(): Promise<string[]>
  output(bytes: number): Promise<string>
  /** The output since the last flip. Needed if `output` also holds that of earlier images. */
  outputSinceFlip?(bytes: number): Promise<string>
}

export interface PerImageSettings {
  /** The settings of the current slot. */
  active(): ActiveSettings & Pick<CommonConfig, 'hooks' | 'keep'>
  /** The environment for an image's hooks. Undefined until the program's user and secrets are resolved. */
  shell(image: Digest): Shell | undefined
  /** Rejects if this host cannot run the image. Called before a slot is emptied to make room for the image. */
  verify(image: Digest, signal: AbortSignal): Promise<void>
  /** Describes how the image's slot can share files with the current slot. Undefined if sharing is not allowed. */
  sharing(image: Digest): Promise<Sharing | undefined>
  /** The writable paths in the image's slot, which its program may have changed when it last ran. */
  scratch(image: Digest): readonly string[]
  restore(): Promise<void>
  /** Lets the image's program run again, even if it has completed. */
  rerun(image: Digest): Promise<void>
  health(): HealthReport
}

/** What the base driver provides to a runner. */
export interface RunnerContext {
  readonly slots: Slots
  /** The FLEET_ environment variables for a command that operates on `image` in this layer. */
  variables(image: Digest | undefined): Record<string, string>
  /** `variables`, plus the `env` of the layer's configuration. */
  environment(image: Digest | undefined): Record<string, string>
  /** Aborts when the driver stops. */
  readonly stopping: AbortSignal
  /** Call when the runner's `state` has changed. */
  changed(): void
  /** Runs a step that the runner itself initiates, after the driver's pending steps. */
  inTurn<T>(step: () => Promise<T>): Promise<T>
}

/** Builds a driver from a runner, adding what drivers share: slots, staging, hooks, checks and serialized steps. */
export function createBaseDriver(
  config: CommonConfig,
  init: DriverInit,
  createRunner: (context: RunnerContext) => DriverRunner,
): Driver {
  const { directory, layer, log } = init
  const slots = createSlots(directory, () => active().keep, init.files)
  const queues = createStepQueues(layer)
  const { inTurn } = queues

  const restartFile = join(directory, 'restarted-for')
  let restartedFor: Digest | undefined

  const variables = (image: Digest | undefined): Record<string, string> => ({
    FLEET_NODE: init.node,
    FLEET_LAYER: layer,
    FLEET_IMAGE: image === INSTALLED_SYSTEM ? '' : (image ?? ''),
    FLEET_IMAGE_CURRENT: slots.current().digest ?? '',
    FLEET_SLOT: slots.current().slot ?? '',
  })
  const environment = (image: Digest | undefined): Record<string, string> => ({ ...config.env, ...variables(image) })

  const runner: DriverRunner = createRunner({
    slots,
    variables,
    environment,
    stopping: queues.stopping,
    inTurn: step => inTurn(undefined, step),
    changed: () => monitor.changed(),
  })
  const configured = { ...config, ...fixedSettings(config) }
  const active: PerImageSettings['active'] = () => runner.perImage?.active() ?? configured
  const shellFor = (image: Digest, cwd: string): Shell | undefined =>
    runner.perImage === undefined ? { cwd, env: environment(image) } : runner.perImage.shell(image)

  const running: RunningLayer = { slots, runner, active, shellFor }
  const monitor = createLayerHealth(running, config)
  const { hook, drainForRemoval, undrain } = createHooks(running, log)
  const { overlap } = runner

  const prepareRestart = async (image: Digest, { restartFor = restartedFor }: FlipOptions): Promise<void> => {
    if (restartFor !== restartedFor) await runner.perImage?.rerun(image)
  }

  const recordRestart = async ({ restartFor }: FlipOptions): Promise<void> => {
    if (restartFor === undefined || restartFor === restartedFor) return
    await writeDurably(restartFile, restartFor)
    restartedFor = restartFor
  }

  return {
    start: () =>
      inTurn(undefined, async () => {
        await mkdir(directory, { recursive: true, mode: 0o755 })
        restartedFor = (await readFile(restartFile, 'utf8').catch(() => undefined)) as Digest | undefined
        for (const slot of await slots.load()) {
          log.error({ slot }, `image slot ${slot} of layer ${layer} is missing from ${directory}; treating it as empty`)
        }
        await runner.start()
        const left = await slots.sweep().catch(error => {
          log.warn({ err: error }, `cannot delete the unused image directories (slots) of layer ${layer}`)
          return []
        })
        for (const path of left)
          log.warn({ path }, `cannot delete unused ${path}, which belongs to another user; delete it as root`)
      }),

    stop: ({ leaveRunning }) =>
      queues.stop(async () => {
        monitor.stop()
        await runner.stop(leaveRunning)
      }),

    stage: ({ digest }, unpack, signal) =>
      queues.stage(signal, async either => {
        if (digest === INSTALLED_SYSTEM) return assertRestorable(runner, layer)
        await runner.perImage?.verify(digest, either)
        const fill: Unpack = async (target, donor) => {
          const unpacked = await unpack(target, either, donor)
          if (runner.prepareWrites === true) await makeWritable(target)
          await runner.prepare?.(digest, target, either)
          return runner.prepareWrites === true ? undefined : unpacked
        }
        await slots.fill(digest, fill, either, await runner.perImage?.sharing(digest))
      }),

    ready: (image, signal) => hook('ready', image, signal),
    drain: (image, signal) => hook('drain', image, signal),

    undrain: signal =>
      inTurn(signal, async () => {
        await runner.resume?.()
        await undrain(false, signal)
      }),

    async drainHost(signal) {
      const { digest } = slots.current()
      return digest === undefined ? { answer: 'ok', reason: 'nothing is installed yet' } : hook('drain', digest, signal)
    },
    // If the runner has no `halt`, return without queueing: `inTurn` may be blocked by the command that reboots the
    // host.
    halt: async () => runner.halt && inTurn(undefined, () => runner.halt!()),
    undrainHost: ({ isRestarted }, signal) => inTurn(signal, () => undrain(isRestarted, signal)),

    flip: (image, signal, options = {}) =>
      inTurn(signal, async () => {
        if (image === INSTALLED_SYSTEM && runner.system !== undefined) return runner.flip(image, signal, options)
        await runner.overlap?.end(signal)
        await prepareSlot(running, image, signal, options, init)
        await prepareRestart(image, options)
        const { keepSettings = false, restartFor = restartedFor } = options
        const runs = slots.current().slot === slots.find(image) && runner.state().state === 'running'
        if (!runs || (active().changed && !keepSettings)) await runner.flip(image, signal, options)
        else if (restartFor !== restartedFor || active().outdated !== undefined) await runner.restart()
        await recordRestart(options)
      }),
    overlap: overlap && {
      isPossible: image => overlap.isPossible(image),
      start: (image, signal, options) =>
        inTurn(signal, async () => {
          if (overlap.candidate() !== image) await prepareSlot(running, image, signal, options, init)
          await overlap.start(image, signal, options)
        }),
      drainOld: signal => overlap.drainOld(signal),
      promote: (signal, options) =>
        inTurn(signal, async () => {
          const isPromoted = await overlap.promote(signal, options)
          if (isPromoted) await recordRestart(options)
          return isPromoted
        }),
      // The layer gets a report even if nothing changes, since it has discarded the health that it knew.
      end: signal => inTurn(signal, () => overlap.end(signal).then(monitor.changed)),
      candidate: () => overlap.candidate(),
      promotedUnder: () => overlap.promotedUnder(),
    },
    remove: signal =>
      inTurn(signal, async () => {
        if (runner.remove === undefined) throw notRemovable(layer)
        await overlap?.end(signal)
        await runner.remove(() => drainForRemoval(signal), signal)
      }),
    restoreSettings: () => inTurn(undefined, async () => runner.perImage?.restore()),
    system: runner.system,
    tasks: runner.tasks,
    data: runner.data,
    dataControl: runner.dataControl,
    pids: runner.pids,
    metered: runner.metering?.describe,
    names: runner.names,
    settings: active,
    restartedFor: () => restartedFor,
    restartIfFailing: pid =>
      inTurn(undefined, async () => {
        if (runner.state().pid !== pid || monitor.health().health !== 'failing') return false
        runner.metering?.countRestart()
        await runner.restart()
        return true
      }),
    settle: (failed = false) => inTurn(undefined, async () => runner.settle?.(failed)),

    current: () => slots.current(),
    warnings: async () => (await runner.warnings?.()) ?? [],
    async output(bytes, of) {
      if (of === undefined || runner.outputSinceFlip === undefined) return runner.output(bytes)
      return (overlap?.candidate() ?? slots.current().digest) === of ? runner.outputSinceFlip(bytes) : ''
    },
    changeTaints: change => slots.changeTaints(change),
    async open() {
      const { directory } = slots.current()
      if (directory === undefined) throw new FleetError('not-found', `nothing is installed in layer ${layer} yet`)
      await makeWritable(directory)
    },
    slots: () => slots.list(),
    holds: () => slots.list().flatMap(({ digest }) => digest ?? []),
    state: () => {
      const { state, reason, pid, lastExit } = runner.state()
      return { state, reason, pid, lastExit }
    },
    hasExitedUnnoticed: async () => (await runner.hasExitedUnnoticed?.()) ?? false,
    health: monitor.health,
    judgedHealth: monitor.judgedHealth,
    onHealth: monitor.onHealth,
  }
}

/** Checks that a slot holds the image, and undoes what was changed in it since it was unpacked. */
async function prepareSlot(
  { slots, runner }: RunningLayer,
  image: Digest,
  signal: AbortSignal,
  { unpack }: FlipOptions,
  { layer, log }: DriverInit,
): Promise<void> {
  if (slots.find(image) === undefined)
    throw new FleetError(
      'not-found',
      `cannot switch layer ${layer} to image ${image.slice(0, 12)}: the image is not unpacked in any of its slots`,
    )
  if (unpack === undefined) return
  const scratch = runner.perImage?.scratch(image) ?? []
  // First stop any tasks running in non-current slots, because the repair would wipe their scratch directories.
  if (scratch.length > 0) await runner.tasks?.vacate([slots.current().directory], signal)
  await slots
    .repair(image, unpack, signal, scratch)
    .catch(error =>
      log.error(
        { err: error, image },
        'cannot restore the installed files from their image; continuing with the existing files, which may have been modified',
      ),
    )
}

function assertRestorable({ system }: DriverRunner, layer: string): void {
  if (system?.isRestorable !== true)
    throw new FleetError(
      'refused',
      `cannot restore the originally installed system: layer ${layer} has no undo command`,
    )
}

/** What checks and hooks need to know about a layer. */
interface RunningLayer extends Pick<PerImageSettings, 'active'> {
  readonly slots: Pick<Slots, 'current' | 'find' | 'repair'>
  readonly runner: DriverRunner
  shellFor(image: Digest, cwd: string): Shell | undefined
}

/** Reports the layer's health. Runs the configured checks, unless the runner has its own for each image. */
function createLayerHealth({ slots, runner, shellFor }: RunningLayer, { checks }: CommonConfig) {
  let listener: () => void = () => undefined
  const checkPlan = (): CheckPlan | undefined => {
    const { directory, digest } = slots.current()
    const shell = directory && digest && shellFor(digest, directory)
    return shell ? { shell, checks } : undefined
  }
  const own = runner.perImage
    ? undefined
    : new HealthMonitor({ state: () => runner.state(), checkPlan }, () => listener())
  const health: Driver['health'] = () =>
    slots.current().digest === undefined
      ? { health: 'unknown', reason: 'nothing is installed' }
      : (runner.perImage ?? own!).health()
  return {
    changed: (): void => (own === undefined ? listener() : own.update()),
    stop: (): void => own?.stop(),
    health,
    judgedHealth: () => (runner.overlap?.candidate() === undefined ? health() : runner.overlap.judgedHealth()),
    onHealth(next: () => void): void {
      listener = next
      next()
    },
  }
}

/** Runs the hooks of the current slot. */
function createHooks({ slots, runner, active, shellFor }: RunningLayer, log: Logger) {
  const hook = async (name: 'ready' | 'drain' | 'undrain', image: Digest, signal: AbortSignal): Promise<HookAnswer> => {
    const { directory: cwd } = slots.current()
    if (cwd === undefined) return { answer: 'ok', reason: 'nothing is installed yet' }
    const shell = shellFor(image, cwd)
    if (shell === undefined) return { answer: 'ok', reason: 'skipped the hook because the program cannot be started' }
    return runLayerHook(name, active().hooks, { ...shell, signal }, log)
  }

  const drainForRemoval = async (signal: AbortSignal): Promise<void> => {
    const { digest } = slots.current()
    if (digest === undefined || runner.state().state !== 'running') return
    await drainWithin(active().hooks.timeout, signal, limit => hook('drain', digest, limit))
  }

  const undrain = async (isRestarted: boolean, signal: AbortSignal): Promise<void> => {
    const { digest } = slots.current()
    if (digest === undefined) return
    const { hooks } = active()
    if (hooks.undrain !== undefined) {
      const { answer, reason } = await hook('undrain', digest, signal)
      if (answer !== 'ok') throw new FleetError('unavailable', reason)
    } else if (hooks.drain !== undefined && !isRestarted) await runner.restart()
  }

  return { hook, drainForRemoval, undrain }
}

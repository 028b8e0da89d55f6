import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { type CheckConfig, type Digest, FleetError, type Health, type RunSettings } from '../../../protocol/index.ts'
import { span } from '../../../protocol/input/duration.ts'
import { syncDirectory, writeDurably } from '../../base/state/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import {
  createBaseDriver,
  type DriverInit,
  type DriverRunner,
  type PerImageSettings,
  type RunnerContext,
} from './base-driver.ts'
import type { CheckShell } from './checks/health.ts'
import { foreignAnswer } from './checks/port-owner.ts'
import { ENGINE_FILES } from './container/container-runtime.ts'
import { ProgramData } from './data/program-data.ts'
import type { Driver, FlipOptions } from './driver.ts'
import { createProgram, type Program, type ProgramSpec } from './process/program.ts'
import { DEFAULT_STOP } from './process/stop-order.ts'
import type { ProgramHost, ProgramInstance, Variables } from './runtime.ts'
import { createRuntimes, type Runtimes } from './runtimes.ts'
import { createPinnedSettings, PINNED_SETTINGS, type Pin } from './slots/pinned-settings.ts'
import type { Sharing } from './slots/slot-writer.ts'
import { type TaskSource, Tasks } from './tasks/tasks.ts'
import { VariableFollower } from './variables/follower.ts'
import { DEFAULT_RUN, isSameWorkload, releaseWorkload, type Workload, withImmediate } from './workload.ts'

/** Once a program has been healthy for this long, its run settings count as known to work. See `healthChanged`. */
const PROVEN_AFTER_MS = 10_000
const SECRETS_TIMEOUT_MS = 10_000
const POLL_MS = 2_000
const RESOLVE_RETRY_MS = 15_000
/** A marker file that exists during a removal, so that a restarted daemon neither adopts nor restarts the program. */
const REMOVAL_FILE = 'removing'

export interface SupervisedInit extends DriverInit {
  readonly host: ProgramHost
}

/**
 * Creates the driver for programs that fleetd runs itself, as processes or containers. `configured` holds the settings
 * of a layer declared in fleetd.yaml. Without `configured`, each image is a release with its own settings.
 */
export const createSupervisedDriver = (configured: Workload | undefined, init: SupervisedInit): Driver =>
  createBaseDriver(configured?.run ?? DEFAULT_RUN, init, context => new SupervisedRunner(configured, init, context))

const changeablePaths = ({ writable, drift }: RunSettings): string[] =>
  [...writable, ...drift.ignore].map(path => posix.normalize(`${path}/`).slice(0, -1))

interface Started {
  readonly instance: ProgramInstance
  readonly shell: CheckShell
  readonly given: Variables
  readonly imageChecks: RunSettings['checks']
}

class SupervisedRunner implements DriverRunner, PerImageSettings {
  readonly perImage = this
  readonly tasks: Tasks | undefined
  readonly data: ProgramData
  private readonly pins
  private readonly program: Program
  private readonly runtimes: Runtimes
  private readonly follower: VariableFollower
  /** The settings and environment that the current run was started with. */
  private started: Started | undefined
  private outdated: string | undefined
  private reportedProblem: string | undefined
  private resolveAgainAt = 0
  private following: NodeJS.Timeout | undefined
  private proving: NodeJS.Timeout | undefined

  constructor(
    private readonly configured: Workload | undefined,
    private readonly init: SupervisedInit,
    private readonly context: RunnerContext,
  ) {
    const { directory, files, random, log, now = () => performance.now() } = init
    this.pins = createPinnedSettings(join(directory, PINNED_SETTINGS), files)
    this.program = createProgram({ directory, files, random, now, log, onChange: context.changed })
    this.runtimes = createRuntimes(init)
    this.data = new ProgramData({
      ...init,
      data: init.host.dataDirectory(init.layer),
      owners: configured === undefined ? init.host.dataOwners : undefined,
      onChange: context.changed,
    })
    this.follower = new VariableFollower(init.host, now)
    this.tasks = configured === undefined ? new Tasks(directory, this.taskSource(), log) : undefined
  }

  async start(): Promise<void> {
    await this.pins.load()
    await this.data.load()
    await this.pinMissing()
    await this.tasks?.load()
    this.following = setTimeout(() => void this.poll(), POLL_MS).unref()
    if (existsSync(join(this.init.directory, REMOVAL_FILE))) {
      await this.program.endLeftover(this.active().stopTimeout, this.spec())
      return this.empty()
    }
    const spec = this.spec()
    const { stopTimeout } = this.active()
    if (spec === undefined) {
      await this.program.endLeftover(stopTimeout)
      return this.context.changed()
    }
    await this.resolveAdopted()
    await this.program.adoptOrStart({ ...spec, uid: this.started?.shell.account?.uid }, stopTimeout)
  }

  async stop(leaveRunning: boolean): Promise<void> {
    clearTimeout(this.proving)
    clearTimeout(this.following)
    this.following = undefined
    await (leaveRunning ? Promise.all([this.program.release(), this.tasks?.release()]) : this.halt())
  }

  async halt(): Promise<void> {
    await Promise.all([this.stopProgram(), this.tasks?.stopAll()])
  }

  async restart(): Promise<void> {
    await this.stopProgram()
    await this.startProgram()
  }

  async verify(image: Digest, signal: AbortSignal): Promise<void> {
    const workload = this.desired(image)
    await this.runtimes.verify(workload)
    const installed = [this.current(), this.pinned(image)]
    await this.init.host.isolation?.verify({ layer: this.init.layer, image, workload, installed }, signal)
    await this.init.host.secrets.resolve(workload.secrets, signal)
    const { slots } = this.context
    await this.tasks?.vacate([slots.current().directory, slots.directoryOf(image)], signal)
  }

  async sharing(image: Digest): Promise<Sharing | undefined> {
    const except: string[] = []
    for (const workload of [this.current(), this.desired(image)]) {
      if (workload === undefined || !(await this.isConfined(workload))) return undefined
      except.push(...changeablePaths(workload.run))
    }
    return { except }
  }

  scratch(image: Digest): readonly string[] {
    const workload = this.pinned(image)
    return workload?.runtime === 'process' && workload.run.writable.length > 0 ? changeablePaths(workload.run) : []
  }

  async foreignAnswer(check: CheckConfig): Promise<string | undefined> {
    const { image, run } = this.started?.instance ?? {}
    const pin = image && this.pins.get(image)
    if (pin === undefined || run === undefined) return undefined
    const program = { runtime: pin.workload.runtime, run, isProven: pin.proven, processes: this.program.processes }
    return foreignAnswer(program, check).catch(
      error =>
        void this.init.log.warn(
          { err: error },
          `cannot tell which process listens on the port that check ${check.name} probes`,
        ),
    )
  }

  async prepare(image: Digest, directory: string, signal: AbortSignal): Promise<void> {
    await this.runtimes.of(this.desired(image))?.load(image, directory, signal)
  }

  async flip(image: Digest, _signal: AbortSignal, { keepSettings = false, within }: FlipOptions): Promise<void> {
    const pin = this.pins.get(image)
    const had = this.pinned(image)
    const wanted = keepSettings && had !== undefined ? had : await this.isolated(image)
    // Ignore a release's `purge` flag when rolling back to that release, or when installing it on a host that is new to
    // the app. In both cases, any app data was added after the original purge and must be kept.
    const sparesData = keepSettings || (within === undefined && this.pins.isEmpty())
    const workload = wanted.purge === true && sparesData ? { ...wanted, purge: false } : wanted
    const isSame = pin !== undefined && had !== undefined && isSameWorkload(had, workload)
    return this.switchTo(image, isSame ? pin : { workload, proven: false, before: had })
  }

  async remove(drain: () => Promise<void>): Promise<void> {
    // Record on disk that a removal has begun. Only warn on failure, so that a full disk does not prevent the removal.
    await writeDurably(join(this.init.directory, REMOVAL_FILE), '').catch(error =>
      this.init.log.warn(
        { err: error },
        'failed to write the file that marks the program as being removed; continuing with the removal',
      ),
    )
    await drain()
    await this.empty()
  }

  async restore(): Promise<void> {
    const { digest } = this.context.slots.current()
    const before = digest && this.pins.get(digest)?.before
    if (digest !== undefined && before !== undefined) await this.switchTo(digest, { workload: before, proven: true })
  }

  async settle(): Promise<void> {
    // If the layer has no image any more, keep its saved run settings: a restarted daemon needs them to find the
    // layer's data and logs.
    const { digest } = this.context.slots.current()
    if (digest === undefined) return
    const workload = this.current()
    // Clean up after an undeploy, unless the next deploy is already running its pre-deploy command.
    if (workload?.runtime === 'nothing' && this.tasks?.isPreDeploying() !== true) {
      await this.tasks?.stopAll()
      await this.context.slots.clearOthers()
      await this.data.forget()
    }
    if (workload?.purge === true) {
      await this.data.purge()
      // Clear the flag so that the data is purged only once: the operator may restore a backup before the next deploy.
      await this.pins.set(digest, { workload: { ...workload, purge: false }, proven: true })
    }
    const held = this.context.slots.list().flatMap(({ digest }) => digest ?? [])
    for (const [image, pin] of await this.pins.retain(held)) await this.runtimes.of(pin.workload)?.unload(image)
  }

  /**
   * Marks the run settings as known to work (`proven`) once the program stays healthy. If the program fails before then
   * and the host's configuration has changed, applies the new settings at once. The operator has probably corrected a
   * mistake, and restarting a program that is down needs no permit.
   */
  healthChanged(health: Health): void {
    const { digest } = this.context.slots.current()
    const pin = digest && this.pins.get(digest)
    if (health !== 'passing') {
      clearTimeout(this.proving)
      this.proving = undefined
    }
    if (digest === undefined || pin === undefined || pin.proven) return
    const logError = (error: unknown): void =>
      this.init.log.error({ err: error }, "cannot save or apply the program's run settings")
    if (health === 'passing')
      this.proving ??= setTimeout(
        () => this.pins.get(digest) === pin && this.pins.set(digest, { ...pin, proven: true }).catch(logError),
        PROVEN_AFTER_MS,
      ).unref()
    const { state } = this.program.state()
    const hasFailed = state === 'backoff' || (state === 'running' && health === 'failing')
    if (!hasFailed || !this.active().changed) return
    this.context
      .inTurn(async () => {
        if (this.context.slots.current().digest !== digest || this.pins.get(digest) !== pin) return
        this.init.log.warn('the program is failing with its old run settings; restarting it with the new ones')
        await this.switchTo(digest, { workload: this.desired(digest), proven: false })
      })
      .catch(logError)
  }

  active(): ReturnType<PerImageSettings['active']> & { readonly stopTimeout: number } {
    const workload = this.current()
    const undeployed = workload?.runtime === 'nothing'
    const run = this.started?.instance.run ?? workload?.run ?? this.configured?.run ?? DEFAULT_RUN
    const writable = run.writable.map(path => path.replace(/\/$/, ''))
    const leftByEngine = workload?.runtime === 'container' ? ENGINE_FILES : []
    const comparable = this.configured !== undefined && workload !== undefined && !undeployed
    return {
      ...run,
      checks: [...run.checks, ...(this.started?.imageChecks ?? [])],
      drift: { ...run.drift, ignore: [...run.drift.ignore, ...writable, ...leftByEngine] },
      shell: this.started?.shell,
      fromRelease: this.configured === undefined,
      changed: comparable && !isSameWorkload(workload, this.configured),
      outdated: this.outdated,
      undeployed,
    }
  }

  shell(image: Digest): CheckShell | undefined {
    if (this.current()?.runtime === 'nothing') return { cwd: this.init.directory, env: {} }
    const shell = this.started?.shell
    return shell && { ...shell, env: { ...shell.env, FLEET_IMAGE: image } }
  }

  state(): ReturnType<DriverRunner['state']> {
    const state = this.program.state()
    // Report an undeployed app as running, so that its layer counts as healthy.
    return this.current()?.runtime === 'nothing' ? { ...state, state: 'running', reason: 'it is undeployed' } : state
  }

  pids = async (): Promise<number[]> => (await this.program.processes()).map(({ pid }) => pid)

  problem = (): string | undefined => this.init.host.ports?.problem(this.init.layer)

  async warnings(): Promise<string[]> {
    const workload = this.current()
    if (workload === undefined) return []
    const { state, pid, lastExit } = this.program.state()
    const warnings = await this.runtimes.warnings(workload, state === 'running' ? pid : undefined)
    if (lastExit?.cause !== 'out-of-memory' || state !== 'running') return warnings
    const ago = span((this.init.now?.() ?? performance.now()) - lastExit.at)
    return [...warnings, `the program ran out of memory ${ago} ago, and was restarted`]
  }

  output(bytes: number): Promise<string> {
    return this.program.output(bytes, this.init.host.secrets.redact)
  }

  outputSinceFlip(bytes: number): Promise<string> {
    return this.program.outputSinceStart(bytes, this.init.host.secrets.redact)
  }

  /** Prepares the environment for the checks and hooks of an adopted program, which skips the normal start. */
  private async resolveAdopted(): Promise<void> {
    const recorded = await this.program.leftoverVariables()
    await this.resolve(recorded)
      .then(instance => this.runtimes.of(this.current()!)?.adopt?.(instance))
      .catch(error =>
        this.init.log.error(
          { err: error },
          "cannot prepare the program's environment from its run settings; will retry",
        ),
      )
    this.resolveAgainAt = performance.now() + RESOLVE_RETRY_MS
  }

  /** Repeats a failed `resolveAdopted`. A lost secret, for example, arrives only after the host has rejoined. */
  private async retryResolve(): Promise<void> {
    const isUnchecked = this.started === undefined && this.program.state().state === 'running'
    if (!isUnchecked || performance.now() < this.resolveAgainAt) return
    await this.resolveAdopted()
    this.context.changed()
  }

  private async poll(): Promise<void> {
    await this.context
      .inTurn(async () => {
        await this.retryResolve()
        await this.followVariables()
        await this.data.poll()
        this.followProblem()
      })
      .catch(error => this.init.log.warn({ err: error }, "cannot check the host's variables or the program's data"))
    this.following?.refresh()
  }

  /**
   * Restarts the program if the host has lost the address that the program was started with. Other variable changes are
   * only reported, because restarting a reachable program needs a permit.
   */
  private async followVariables(): Promise<void> {
    const change = await this.follower.check()
    const { state } = this.program.state()
    if (state !== 'running' && state !== 'backoff') return
    if (change?.isUnreachable === true) {
      this.init.log.warn({ event: 'address-changed' }, `${change.reason}; restarting the program`)
      return this.restart()
    }
    if (change?.reason === this.outdated) return
    this.outdated = change?.reason
    if (change !== undefined)
      this.init.log.warn(`${change.reason}; the program keeps using the old value until it restarts`)
    this.context.changed()
  }

  private followProblem(): void {
    if (this.problem() === this.reportedProblem) return
    this.reportedProblem = this.problem()
    this.context.changed()
  }

  /** Returns the workload that an image would run with if it were started now. */
  private desired(image: Digest): Workload {
    const manifest = this.init.host.manifestOf(image)
    const release = manifest?.release
    if (this.configured !== undefined && release?.undeploy === undefined) return this.configured
    const workload = manifest && release ? releaseWorkload(manifest.kind, release) : this.pinned(image)
    if (workload !== undefined) return workload
    throw new FleetError(
      'refused',
      `cannot run image ${image.slice(0, 12)}: it has no run settings, and layer ${this.init.layer} is not in this host's configuration; use "fleetctl deploy"`,
    )
  }

  /** Like `desired`, but with the app's own user if the release may not have the one that it asks for. */
  private async isolated(image: Digest): Promise<Workload> {
    const { layer, host } = this.init
    const [workload, current] = [this.desired(image), this.current()]
    // A restart never takes away the user that a release already runs as.
    const isRestart = current !== undefined && this.context.slots.current().digest === image
    if (isRestart && current.hasOwnUser === undefined) return workload
    const needsOwnUser = await host.isolation?.needsOwnUser({ layer, image, workload }, current)
    return needsOwnUser ? { ...workload, hasOwnUser: true } : workload
  }

  private pinned(image: Digest): Workload | undefined {
    const workload = this.pins.get(image)?.workload
    // Ignore settings left by a layer that was removed from the configuration, in case an app now has the same name.
    if (this.configured === undefined) return workload?.fromRelease === true ? workload : undefined
    return workload && withImmediate(workload, this.configured)
  }

  private current(): Workload | undefined {
    const { digest } = this.context.slots.current()
    return digest && this.pinned(digest)
  }

  /**
   * Saves the run settings of the current and previous slots if none are saved yet. Settings can be missing if an older
   * fleetd filled the slot, or if the layer was added to or removed from fleetd.yaml.
   */
  private async pinMissing(): Promise<void> {
    const { digest, previous } = this.context.slots.current()
    for (const image of [digest, previous]) {
      if (image === undefined || this.pins.get(image) !== undefined) continue
      try {
        await this.pins.set(image, { workload: await this.isolated(image), proven: false })
      } catch (error) {
        this.init.log.error({ err: error, image }, 'failed to save the run settings of an installed image')
      }
    }
  }

  private async isConfined(workload: Workload): Promise<boolean> {
    // "Confined" means that the program cannot modify its slot. Never assume this of a layer declared in fleetd.yaml,
    // because some of its settings can change without a new slot. That holds even if the layer still runs a release
    // deployed before it was declared.
    const fromRelease = workload.fromRelease && this.configured === undefined
    return (await this.runtimes.of(workload)?.isConfined({ ...workload, fromRelease })) === true
  }

  private instanceOf(workload: Workload, image: Digest, slot: string, given: Variables = {}): Promise<ProgramInstance> {
    const placement = { image, slot, variables: this.context.variables(image), given }
    return this.runtimes.instance(workload, placement, timeLimit(SECRETS_TIMEOUT_MS))
  }

  private taskSource(): TaskSource {
    const { slots } = this.context
    const workloadOf = (image: Digest): Workload => this.pinned(image) ?? this.desired(image)
    return {
      release(image) {
        try {
          const [slot, { runtime, run }] = [slots.directoryOf(image), workloadOf(image)]
          return slot === undefined || runtime === 'nothing' ? undefined : { slot, runtime, run }
        } catch {
          // The image is not a release: it is left over from when this layer was in the host's configuration.
          return undefined
        }
      },
      instance: async (image, command) => {
        const workload = image === slots.current().digest ? workloadOf(image) : await this.isolated(image)
        const slot = slots.directoryOf(image)!
        await this.data.prepare()
        const instance = await this.instanceOf({ ...workload, run: { ...workload.run, command } }, image, slot)
        if (slot !== slots.current().directory) await this.runtimes.of(workload)!.activate(instance)
        return instance
      },
      oneOff: (runtime, id, directory) => this.runtimes.of({ runtime })!.oneOff(id, directory),
    }
  }

  private async resolve(recorded?: Variables): Promise<ProgramInstance> {
    const { digest, directory } = this.context.slots.current()
    const workload = this.current()!
    const given = await this.follower.begin(workload.run, recorded)
    this.outdated = undefined
    const instance = await this.instanceOf(workload, digest!, directory!, given)
    const runtime = this.runtimes.of(workload)!
    const shell = await runtime.shell(instance)
    const imageChecks = (await runtime.checks?.(instance)) ?? []
    await this.data.watch(runtime.hostVolumes?.(instance) ?? [])
    this.started = { instance, given, imageChecks, shell: { ...shell, redact: this.init.host.secrets.redact } }
    return instance
  }

  private spec(): ProgramSpec | undefined {
    const { directory: cwd } = this.context.slots.current()
    const workload = this.current()
    const runtime = workload && this.runtimes.of(workload)
    if (cwd === undefined || workload === undefined || runtime === undefined) return undefined
    const { stopSignal: signal = DEFAULT_STOP.signal, killMode: mode = DEFAULT_STOP.mode } = workload.run
    const invocation: ProgramSpec['invocation'] = async () => {
      await this.data.prepare()
      // Give the slot its own copies of hard-linked files if the program could modify them. That happens, for example,
      // if the layer was added to the host's configuration after the slot was staged.
      if (!(await this.isConfined(workload))) await this.context.slots.unshare()
      const instance = await this.resolve()
      const launch = await runtime.invocation(instance)
      return { ...launch, cgroup: (await runtime.limit?.(instance.run)) ?? launch.cgroup }
    }
    return {
      cwd,
      stopTimeout: this.active().stopTimeout,
      stopMethod: { signal, mode },
      invocation,
      variables: () => this.started?.given,
      stop: runtime.stop && (() => runtime.stop!(this.started?.instance.run ?? workload.run)),
      exitCause: async () => runtime.exitCause?.(),
    }
  }

  private async startProgram(): Promise<void> {
    const spec = this.spec()
    if (spec === undefined) this.context.changed()
    else await this.program.start(spec)
  }

  private async stopProgram(): Promise<void> {
    const workload = this.current()
    await this.program.stop(this.active().stopTimeout)
    if (workload !== undefined) await this.runtimes.of(workload)?.stopped()
    this.started = undefined
    this.outdated = undefined
  }

  private async empty(): Promise<void> {
    const { slots } = this.context
    await this.halt()
    await slots.correct(null)
    await this.data.forget()
    this.context.changed()
    const held = slots.list().flatMap(({ digest }) => digest ?? [])
    await slots.clearOthers()
    for (const image of held) {
      const pin = this.pins.get(image)
      if (pin !== undefined) await this.runtimes.of(pin.workload)?.unload(image)
    }
    await rm(join(this.init.directory, REMOVAL_FILE), { force: true })
    await syncDirectory(this.init.directory)
  }

  private async switchTo(image: Digest, pin: Pin): Promise<void> {
    const { slots } = this.context
    const slot = slots.directoryOf(image)!
    const activate = async (): Promise<void> =>
      this.runtimes.of(pin.workload)?.activate(await this.instanceOf(pin.workload, image, slot), {
        mayHavePrivateFiles: slots.mayHavePrivateFiles(image),
      })
    const isInPlace = slot === slots.current().directory
    // If the new program uses a different slot, activate it before stopping the old program, to minimize downtime.
    if (!isInPlace) await activate()
    await this.stopProgram()
    try {
      if (isInPlace) await activate()
      if (pin !== this.pins.get(image)) await this.pins.set(image, pin)
      await slots.use(image)
    } finally {
      // Start the program even if the switch failed, so that a disk error leaves the old version running.
      await this.startProgram()
    }
  }
}

import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { type Digest, type RunSettings, settings } from '../../../../protocol/index.ts'
import { span } from '../../../../protocol/input/duration.ts'
import { syncDirectory, writeDurably } from '../../../base/state/index.ts'
import type { DriverRunner, PerImageSettings, RunnerContext } from '../base-driver.ts'
import type { CheckShell } from '../checks/health.ts'
import type { HealthReport } from '../checks/monitor.ts'
import { ENGINE_FILES } from '../container/container-runtime.ts'
import { ProgramData } from '../data/program-data.ts'
import type { FlipOptions, NameSteps } from '../driver.ts'
import { assertForwardsAreFree, networkPlaceOf } from '../private-network.ts'
import type { Pin } from '../slots/pinned-settings.ts'
import type { Sharing } from '../slots/slot-writer.ts'
import { type TaskSource, Tasks } from '../tasks/tasks.ts'
import { DEFAULT_RUN, expandRun, isSameWorkload, type Workload } from '../workload.ts'
import { fenceTargetsOf, pausablesOf, SupervisedDataControl } from './data-control.ts'
import type { LayerParts, SupervisedInit } from './instance.ts'
import { Instances } from './instances.ts'
import { Metering } from './metering.ts'
import { Outcomes } from './outcomes.ts'
import { Workloads } from './workloads.ts'

/** Once a program has been healthy for this long, its run settings count as known to work. See `followHealth`. */
const PROVEN_AFTER_MS = 10_000
const POLL_MS = 2_000
/** A marker file that exists during a removal, so that a restarted daemon neither adopts nor restarts the program. */
const REMOVAL_FILE = 'removing'

const changeablePaths = ({ writable, drift }: RunSettings): string[] =>
  [...writable, ...drift.ignore].map(path => posix.normalize(`${path}/`).slice(0, -1))

export class SupervisedRunner implements DriverRunner, PerImageSettings {
  readonly perImage = this
  readonly tasks: Tasks | undefined
  readonly data: ProgramData
  readonly dataControl: SupervisedDataControl | undefined
  readonly overlap: Instances
  readonly names: NameSteps | undefined
  readonly metering: Metering
  private readonly outcomes: Outcomes
  private readonly workloads: Workloads
  private readonly instances: Instances
  private reportedProblem: string | undefined
  private following: NodeJS.Timeout | undefined
  private proving: NodeJS.Timeout | undefined

  constructor(
    private readonly configured: Workload | undefined,
    private readonly init: SupervisedInit,
    private readonly context: RunnerContext,
  ) {
    this.workloads = new Workloads(configured, init, context)
    this.data = new ProgramData({
      ...init,
      data: init.host.dataDirectory(init.layer),
      owners: configured === undefined ? init.host.dataOwners : undefined,
      onChange: context.changed,
      fenceTargets: () => fenceTargetsOf(parts, this.instances),
      pausables: () => pausablesOf(parts, this.instances, this.tasks),
    })
    this.outcomes = new Outcomes(init)
    const parts: LayerParts = {
      init,
      context,
      workloads: this.workloads,
      data: this.data,
      outcomes: this.outcomes,
      defaults: configured?.run ?? DEFAULT_RUN,
    }
    this.metering = new Metering(parts, () => this.instances)
    this.instances = new Instances(parts, () => {
      this.metering.update()
      this.followHealth()
      context.changed()
    })
    this.overlap = this.instances
    this.tasks = configured === undefined ? new Tasks(init.directory, this.taskSource(), init.log) : undefined
    this.dataControl = this.tasks && new SupervisedDataControl(parts, this.instances, this.tasks)
    this.names = this.tasks && {
      reserve: (image, signal) => this.reserveNames(image, signal),
      release: () => context.inTurn(() => this.releaseNames()),
    }
  }

  async start(): Promise<void> {
    await this.workloads.pins.load()
    await this.data.load()
    await this.outcomes.load()
    await this.instances.load()
    await this.workloads.pinMissing()
    await this.tasks?.load()
    this.following = setTimeout(() => void this.poll(), POLL_MS).unref()
    if (!existsSync(join(this.init.directory, REMOVAL_FILE))) return this.instances.adoptOrStart()
    for (const instance of this.instances.all) await instance.endLeftover()
    await this.empty()
  }

  async stop(leaveRunning: boolean): Promise<void> {
    clearTimeout(this.proving)
    clearTimeout(this.following)
    this.following = undefined
    this.instances.stopChecks()
    await (leaveRunning ? Promise.all([this.instances.release(), this.tasks?.release()]) : this.halt())
  }

  async halt(): Promise<void> {
    await Promise.all([...this.instances.all.map(instance => instance.stop()), this.tasks?.stopAll()])
  }

  restart(): Promise<void> {
    return this.instances.serving.restart()
  }

  rerun(image: Digest): Promise<void> {
    return this.outcomes.forget(image)
  }

  /** Throws unless this host can run the image, and its signer may give the app all that it asks for. */
  private async reserveNames(image: Digest, signal: AbortSignal): Promise<void> {
    const { workloads, init } = this
    const workload = workloads.desired(image)
    if (workload.run.stopped === undefined) await workloads.runtimes.verify(workload)
    const installed = [workloads.current(), workloads.pinned(image)]
    if (installed[0]?.runtime === workload.runtime)
      await workloads.runtimes.of(workload)?.verifyChange?.(installed[0], workload)
    await init.host.isolation?.verify({ layer: init.layer, image, workload, installed }, signal)
    const place = networkPlaceOf(init.layer, workload)
    signal.throwIfAborted()
    // The running release keeps its name servers.
    if (place !== undefined) await init.host.network?.attach({ ...place, nameServers: undefined })
  }

  private async releaseNames(): Promise<void> {
    if (this.tasks?.isPreDeploying() === true || this.instances.all.length > 1) return
    const workload = this.workloads.current()
    const place = workload && networkPlaceOf(this.init.layer, workload)
    const uid = place?.runtime === 'process' ? await this.instances.current.dataOwner() : undefined
    await this.init.host.network?.retain(this.init.layer, place, uid)
  }

  async verify(image: Digest, signal: AbortSignal): Promise<void> {
    const { workloads, context } = this
    const workload = workloads.desired(image)
    await this.reserveNames(image, signal)
    const { usesFleetPort, order, network, stopped } = workload.run
    // What a program would need in order to start must not keep it from being stopped.
    if (stopped === undefined) {
      await this.init.host.secrets.resolve(workload.secrets, signal)
      const run = expandRun(workload.run, await this.init.host.variables())
      await assertForwardsAreFree(run, this.instances.current.run())
    }
    // fleetd 0.3 would run the saved settings without understanding them.
    if ((usesFleetPort ?? order ?? network ?? stopped) !== undefined || settings.hasNewerOptions(workload.run))
      await this.init.host.forbidDowngrade?.()
    // The second instance of an earlier update may still be stopping, in the slot that is about to be filled.
    if (this.instances.all.length > 1) await context.inTurn(() => this.instances.end(signal))
    await this.tasks?.vacate([context.slots.current().directory, context.slots.directoryOf(image)], signal)
  }

  async sharing(image: Digest): Promise<Sharing | undefined> {
    const except: string[] = []
    for (const workload of [this.workloads.current(), this.workloads.desired(image)]) {
      if (workload === undefined || !(await this.workloads.isConfined(workload))) return undefined
      except.push(...changeablePaths(workload.run))
    }
    return { except }
  }

  scratch(image: Digest): readonly string[] {
    const workload = this.workloads.pinned(image)
    return workload?.runtime === 'process' && workload.run.writable.length > 0 ? changeablePaths(workload.run) : []
  }

  async prepare(image: Digest, directory: string, signal: AbortSignal): Promise<void> {
    await this.workloads.runtimes.of(this.workloads.desired(image))?.load(image, directory, signal)
  }

  async flip(image: Digest, _signal: AbortSignal, options: FlipOptions): Promise<void> {
    const pin = await this.workloads.pinFor(image, options)
    await this.outcomes.begin(image, pin.workload.run.restart, options)
    return this.switchTo(image, pin)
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
    const before = digest && this.workloads.pins.get(digest)?.before
    if (digest !== undefined && before !== undefined) await this.switchTo(digest, { workload: before, proven: true })
  }

  async settle(failed: boolean): Promise<void> {
    const { slots, stopping } = this.context
    const { pins, runtimes } = this.workloads
    await this.instances.settle(stopping)
    const { digest } = slots.current()
    const workload = digest && this.workloads.current()
    await this.releaseNames()
    // If the layer has no image any more, keep its saved run settings: a restarted daemon needs them to find the
    // layer's data and logs.
    if (digest === undefined) return
    if (!failed) await this.outcomes.deployed(digest)
    // Clean up after an undeploy, unless the next deploy is already running its pre-deploy command.
    if (workload?.runtime === 'nothing' && this.tasks?.isPreDeploying() !== true) {
      await this.tasks?.stopAll()
      await slots.clearOthers()
      await this.data.forget()
      await this.outcomes.clear()
    }
    if (workload?.purge === true) {
      await this.data.purge()
      // Clear the flag so that the data is purged only once: the operator may restore a backup before the next deploy.
      await pins.set(digest, { workload: { ...workload, purge: false }, proven: true })
    }
    const held = slots.list().flatMap(({ digest }) => digest ?? [])
    for (const [image, pin] of await pins.retain(held)) await runtimes.of(pin.workload)?.unload(image)
  }

  active(): ReturnType<PerImageSettings['active']> {
    const { current, serving } = this.instances
    const workload = this.workloads.current()
    const undeployed = workload?.runtime === 'nothing'
    const run = current.run()
    const writable = run.writable.map(path => path.replace(/\/$/, ''))
    const leftByEngine = workload?.runtime === 'container' ? ENGINE_FILES : []
    const { digest } = this.context.slots.current()
    const hasCompleted = digest !== undefined && this.outcomes.of(digest)?.state === 'completed'
    const comparable = this.configured !== undefined && workload !== undefined && !undeployed
    return {
      keep: run.keep,
      maxAge: run.maxAge,
      restartAfter: run.restart === 'never' ? 'never' : run.restartAfter,
      drift: { ...run.drift, ignore: [...run.drift.ignore, ...writable, ...leftByEngine] },
      hooks: serving.run().hooks,
      services: serving.services(),
      ownPorts: this.instances.all.flatMap(({ port }) => port ?? []),
      privateInstances: this.instances.all.flatMap(each => each.onNetwork(each === serving) ?? []),
      fromRelease: this.configured === undefined,
      changed: comparable && !isSameWorkload(workload, this.configured),
      outdated: current.outdated,
      undeployed,
      completed: run.stopped ? 'stopped' : run.oneShot ? 'one-shot' : hasCompleted ? 'program' : undefined,
    }
  }

  shell(image: Digest): CheckShell | undefined {
    return this.instances.serving.shell(image)
  }

  state(): ReturnType<DriverRunner['state']> {
    return this.instances.newest.state()
  }

  hasExitedUnnoticed(): Promise<boolean> {
    return this.instances.newest.hasExitedUnnoticed()
  }

  health(): HealthReport {
    const { held } = this.data
    const report = this.instances.healthOf(this.instances.serving)
    return held === undefined || report.health === 'passing'
      ? report
      : { ...report, reason: `stopped because ${held.reason}` }
  }

  pids = async (): Promise<number[]> => {
    const processes = await Promise.all(this.instances.all.map(({ program }) => program.processes()))
    return processes.flat().map(({ pid }) => pid)
  }

  async warnings(): Promise<string[]> {
    const workload = this.workloads.current()
    if (workload === undefined) return []
    const { state, pid, lastExit } = this.instances.current.program.state()
    const warnings = await this.workloads.runtimes.warnings(workload, state === 'running' ? pid : undefined)
    const { services, ports, oneShot, stopped } = workload.run
    if (state === 'completed' && !oneShot && !stopped && ports.length + Object.keys(services).length > 0)
      warnings.push(`the program has completed, so nothing serves its ports; run "fleetctl restart ${this.init.layer}"`)
    if (lastExit?.cause !== 'out-of-memory' || state !== 'running') return warnings
    const ago = span((this.init.now?.() ?? performance.now()) - lastExit.at)
    return [...warnings, `the program ran out of memory ${ago} ago, and was restarted`]
  }

  output(bytes: number): Promise<string> {
    return this.instances.newest.program.output(bytes, this.init.host.secrets.redact)
  }

  outputSinceFlip(bytes: number): Promise<string> {
    return this.instances.newest.program.outputSinceStart(bytes, this.init.host.secrets.redact)
  }

  /**
   * Marks the run settings as known to work (`proven`) once the program stays healthy. If the program fails before then
   * and the host's configuration has changed, applies the new settings at once. The operator has probably corrected a
   * mistake, and restarting a program that is down needs no permit.
   */
  private followHealth(): void {
    const { pins } = this.workloads
    const { current } = this.instances
    const { health } = this.instances.healthOf(current)
    const digest = current.place()?.digest
    const pin = digest && pins.get(digest)
    if (health !== 'passing' || pin?.proven !== false) {
      clearTimeout(this.proving)
      this.proving = undefined
    }
    if (digest === undefined || pin === undefined || pin.proven) return
    const logError = (error: unknown): void =>
      this.init.log.error({ err: error }, "cannot save or apply the program's run settings")
    if (health === 'passing')
      this.proving ??= setTimeout(() => {
        this.proving = undefined
        if (pins.get(digest) === pin) pins.set(digest, { ...pin, proven: true }).catch(logError)
        // A newer instance may have become current without ever failing a check.
        this.followHealth()
      }, PROVEN_AFTER_MS).unref()
    const { state } = current.program.state()
    const hasFailed = state === 'backoff' || (state === 'running' && health === 'failing')
    if (!hasFailed || !this.active().changed) return
    this.context
      .inTurn(async () => {
        if (this.context.slots.current().digest !== digest || pins.get(digest) !== pin) return
        this.init.log.warn('the program is failing with its old run settings; restarting it with the new ones')
        await this.switchTo(digest, { workload: this.workloads.desired(digest), proven: false })
      })
      .catch(logError)
  }

  private async poll(): Promise<void> {
    await this.context
      .inTurn(async () => {
        await this.data.pause.recover()
        for (const instance of this.instances.all) await instance.poll()
        if (this.instances.all.length === 1 && this.tasks?.isPreDeploying() !== true)
          await this.instances.current.restoreFiles()
        await this.data.poll()
        this.followProblem()
      })
      .catch(error => this.init.log.warn({ err: error }, "cannot check the host's variables or the program's data"))
    this.following?.refresh()
  }

  private followProblem(): void {
    const problem = this.init.host.ports?.problem(this.init.layer)
    if (problem === this.reportedProblem) return
    this.reportedProblem = problem
    this.instances.newest.monitor.update()
  }

  private taskSource(): TaskSource {
    const { workloads } = this
    const { slots } = this.context
    const workloadOf = (image: Digest): Workload => workloads.pinned(image) ?? workloads.desired(image)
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
        const isCurrent = image === slots.current().digest
        const workload = isCurrent ? workloadOf(image) : await workloads.isolated(image)
        const slot = slots.directoryOf(image)!
        await this.data.prepare()
        const withCommand = { ...workload, run: { ...workload.run, command } }
        const beside = isCurrent ? this.instances.serving : undefined
        const instance = await workloads.resolveForCommand(withCommand, image, slot, beside)
        if (slot !== slots.current().directory) await workloads.runtimes.of(workload)!.activate(instance)
        return instance
      },
      oneOff: (runtime, ...rest) => workloads.runtimes.of({ runtime })!.oneOff(...rest),
      running: () => this.instances.serving.running(),
      untilResumed: () => this.data.pause.ended,
      exec: (runtime, ...rest) => workloads.runtimes.of({ runtime })!.exec(...rest),
    }
  }

  private async empty(): Promise<void> {
    const { slots } = this.context
    await Promise.all([this.instances.clear(), this.tasks?.stopAll()])
    await slots.correct(null)
    await this.init.host.network?.retain(this.init.layer, undefined)
    await this.data.forget()
    this.instances.current.monitor.update()
    const held = slots.list().flatMap(({ digest }) => digest ?? [])
    await slots.clearOthers()
    for (const image of held) {
      const pin = this.workloads.pins.get(image)
      if (pin !== undefined) await this.workloads.runtimes.of(pin.workload)?.unload(image)
    }
    await rm(join(this.init.directory, REMOVAL_FILE), { force: true })
    await syncDirectory(this.init.directory)
  }

  /** Stops the old program, and starts the image's in its place. */
  private async switchTo(image: Digest, pin: Pin): Promise<void> {
    const { workloads, instances } = this
    const { slots } = this.context
    const isInPlace = slots.find(image) === slots.current().slot
    // If the new program uses a different slot, activate it before stopping the old program, to minimize downtime.
    if (!isInPlace) await workloads.activate(pin.workload, image)
    try {
      await instances.clear()
      if (isInPlace) await workloads.activate(pin.workload, image)
      if (pin !== workloads.pins.get(image)) await workloads.pins.set(image, pin)
      await slots.use(image)
    } finally {
      // Start the program even if the switch failed, so that a disk error leaves the old version running.
      await instances.current.start()
    }
  }
}

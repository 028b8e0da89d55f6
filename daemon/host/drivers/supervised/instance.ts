import { type CheckConfig, type Digest, type RunSettings, settings } from '../../../../protocol/index.ts'
import type { DriverInit, RunnerContext } from '../base-driver.ts'
import type { CheckShell } from '../checks/health.ts'
import { type CheckPlan, HealthMonitor, type MonitoredProgram } from '../checks/monitor.ts'
import { foreignAnswer } from '../checks/port-owner.ts'
import { endpointOf } from '../checks/ports.ts'
import type { ProgramData } from '../data/program-data.ts'
import type { ActiveSettings } from '../driver.ts'
import { configureIngress } from '../ingress.ts'
import { addressIn, forwardsOf, type PrivateInstance, subnetAround } from '../private-network.ts'
import type { Colour } from '../process/colours.ts'
import { processInfo } from '../process/process-table.ts'
import { createProgram, type EndingPolicy, type Program, type ProgramSpec } from '../process/program.ts'
import { DEFAULT_STOP } from '../process/stop-order.ts'
import type { ProgramHost, ProgramInstance, Runtime, Variables } from '../runtime.ts'
import { VariableFollower } from '../variables/follower.ts'
import { expandRun, type Workload } from '../workload.ts'
import { COMPLETED, type Outcomes, STOPPED } from './outcomes.ts'
import type { Workloads } from './workloads.ts'

const RESOLVE_RETRY_MS = 15_000

export interface SupervisedInit extends DriverInit {
  readonly host: ProgramHost
}

/** What the instances of a layer share. */
export interface LayerParts {
  readonly init: SupervisedInit
  readonly context: RunnerContext
  readonly workloads: Workloads
  readonly data: ProgramData
  readonly outcomes: Outcomes
  /** The settings that apply while no image is installed. */
  readonly defaults: RunSettings
}

/** The slot that an instance runs in. */
export interface Place {
  readonly slot: string
  readonly digest: Digest
  readonly directory: string
}

interface Started {
  readonly instance: ProgramInstance
  readonly shell: CheckShell
  readonly given: Variables
  readonly imageChecks: RunSettings['checks']
}

/** One supervised copy of a layer's program, with its environment, its port and its checks. */
export class Instance implements MonitoredProgram {
  readonly program: Program
  readonly monitor: HealthMonitor
  /** Describes a variable of the host that has changed since the program started. */
  outdated: string | undefined
  /** The value of FLEET_PORT. A restart keeps it, if it is still free. */
  port: number | undefined
  /** The private address that the current run was started with. */
  private address: string | undefined
  private readonly follower: VariableFollower
  /** The settings and environment that the current run was started with. */
  private started: Started | undefined
  private adoptedAt: { readonly subnet: string; readonly address: string; readonly variables: Variables } | undefined
  private resolveAgainAt = 0

  constructor(
    readonly colour: Colour,
    private readonly layer: LayerParts,
    readonly place: () => Place | undefined,
    onChange: () => void,
  ) {
    const { directory, files, random, log, host, now = () => performance.now() } = layer.init
    this.monitor = new HealthMonitor(this, onChange)
    this.program = createProgram({ directory, colour, files, random, now, log, onChange: () => this.monitor.update() })
    this.follower = new VariableFollower(host, now)
  }

  workload(): Workload | undefined {
    const place = this.place()
    return place && this.layer.workloads.pinned(place.digest)
  }

  /** The run settings, with variables expanded if the program has been started. */
  run(): RunSettings {
    return this.started?.instance.run ?? this.workload()?.run ?? this.layer.defaults
  }

  /** What the program was started with, while it runs. */
  running(): ProgramInstance | undefined {
    return this.program.state().state === 'running' ? this.started?.instance : undefined
  }

  /** Whether the program has ended, and is not started again. */
  hasEnded(): boolean {
    return ['completed', 'failed'].includes(this.program.state().state)
  }

  async hasExitedUnnoticed(): Promise<boolean> {
    const { state, pid } = this.program.state()
    if (state !== 'running') return false
    if (processInfo(pid!)?.hasEnded !== false) return true
    return (await this.layer.workloads.runtimes.of(this.workload()!)?.isRunning?.(this.colour)) === false
  }

  services(): ActiveSettings['services'] {
    if (this.program.state().state === 'completed') return []
    return Object.entries(this.run().services).flatMap(([name, { checks: _, ...service }]) => {
      const port = service.port === settings.OWN_PORT ? this.port : service.port
      // Without an address, the service would be announced at the host's.
      if (port === undefined || (this.run().network === 'private' && this.address === undefined)) return []
      return [{ ...service, name, port, address: this.address, ...this.monitor.serviceHealth(name) }]
    })
  }

  onNetwork(isServing: boolean): PrivateInstance | undefined {
    const { subnet, address } = this.started?.instance.attached ?? this.adoptedAt ?? {}
    if (subnet === undefined || address === undefined || this.hasEnded()) return undefined
    const servicePorts = this.services().map(({ port, protocol }) => ({ port, protocol }))
    const run = this.started?.instance.run ?? expandRun(this.run(), this.adoptedAt!.variables)
    return { subnet, address, isServing, servicePorts, forwards: isServing ? forwardsOf(run) : [] }
  }

  /** The environment for hooks and checks. `image` is the one that they are run for. */
  shell(image: Digest): CheckShell | undefined {
    if (this.workload()?.runtime === 'nothing') return { cwd: this.layer.init.directory, env: {} }
    const shell = this.hasEnded() ? undefined : this.started?.shell
    return shell && { ...shell, env: { ...shell.env, FLEET_IMAGE: image } }
  }

  state(): ReturnType<MonitoredProgram['state']> {
    const state = this.program.state()
    // Report an undeployed app as running, so that its layer counts as healthy.
    return this.workload()?.runtime === 'nothing' ? { ...state, state: 'running', reason: 'it is undeployed' } : state
  }

  checkPlan(): CheckPlan | undefined {
    const place = this.place()
    const shell = place && this.shell(place.digest)
    const { checks, services } = this.run()
    const all = [...checks, ...(this.started?.imageChecks ?? [])]
    const foreignAnswer = (check: CheckConfig): Promise<string | undefined> => this.foreignAnswer(check)
    // A service may be served by a proxy, but never on the instance's own port.
    const foreignServiceAnswer: typeof foreignAnswer = async check =>
      this.port !== undefined && endpointOf(check)?.port === this.port ? foreignAnswer(check) : undefined
    return shell && { shell, pauses: this.layer.data.pause, checks: all, services, foreignAnswer, foreignServiceAnswer }
  }

  /** Takes over the program that an earlier daemon left running, or else starts it. */
  async adoptOrStart(): Promise<void> {
    const spec = this.spec()
    if (spec === undefined) return this.endLeftover()
    await this.resolveAdopted()
    await this.program.adoptOrStart({ ...spec, uid: this.started?.shell.account?.uid }, this.run().stopTimeout)
  }

  /** Stops whatever an earlier daemon left running. */
  async endLeftover(): Promise<void> {
    await this.program.endLeftover(this.run().stopTimeout, this.spec())
    this.monitor.update()
  }

  async start(): Promise<void> {
    const spec = this.spec()
    if (spec === undefined) this.monitor.update()
    else await this.program.start(spec)
    // A one-shot or stopped app may have data, which no start has looked for.
    const { workloads, context, data } = this.layer
    const workload = this.workload()
    if ((workload?.run.oneShot || workload?.run.stopped) && this.place()?.slot === context.slots.current().slot)
      await data.watch(workloads.runtimes.of(workload)?.hostVolumes?.(workload) ?? [])
  }

  async stop(): Promise<void> {
    const workload = this.workload()
    await this.program.stop(this.run().stopTimeout)
    if (workload !== undefined) await this.layer.workloads.runtimes.of(workload)?.stopped(this.colour)
    this.started = undefined
    this.adoptedAt = undefined
    this.outdated = undefined
  }

  async restart(): Promise<void> {
    await this.stop()
    await this.start()
  }

  /** Call every few seconds. */
  async poll(): Promise<void> {
    await this.retryResolve()
    await this.followVariables()
    await this.followAddress()
  }

  /** The uid that the running program's start gave FLEET_DATA to, if that is known and the data can be shared. */
  async dataOwner(): Promise<number | undefined> {
    const instance = this.started?.instance
    return instance && this.layer.workloads.runtimes.of(this.workload()!)?.dataOwner(instance)
  }

  /** Guards the directories that the program keeps data in. Only for the instance in the current slot. */
  async watchData(): Promise<void> {
    const { workloads, data } = this.layer
    const instance = this.started?.instance
    if (instance !== undefined) await data.watch(workloads.runtimes.of(this.workload()!)!.hostVolumes?.(instance) ?? [])
  }

  /** Call while no other release of the app runs. One that has run may also have moved a volume to the stack. */
  async restoreFiles(): Promise<void> {
    const { workloads } = this.layer
    const [place, workload] = [this.place(), this.workload()]
    if (place === undefined || workload === undefined) return
    // A one-shot app never starts an instance.
    const instance = async (): Promise<ProgramInstance> =>
      this.started?.instance ?? workloads.resolveForCommand(workload, place.digest, place.directory)
    if (await workloads.runtimes.of(workload)?.restoreFiles?.(place.digest, workload.run, instance))
      await this.watchData()
  }

  private async foreignAnswer(check: CheckConfig): Promise<string | undefined> {
    // A restricted program that has taken another app's port must not count as healthy until the next survey.
    if (this.started?.shell.cgroup !== undefined) await this.layer.init.host.ports?.refresh()
    const { image, run } = this.started?.instance ?? {}
    const pin = image && this.layer.workloads.pins.get(image)
    if (pin === undefined || run === undefined) return undefined
    const { processes } = this.program
    const program = { runtime: pin.workload.runtime, run, ownPort: this.port, isProven: pin.proven, processes }
    return foreignAnswer(program, check).catch(
      error =>
        void this.layer.init.log.warn(
          { err: error },
          `cannot tell which process listens on the port that check ${check.name} probes`,
        ),
    )
  }

  /** Prepares the environment for the checks and hooks of an adopted program, which skips the normal start. */
  private async resolveAdopted(shown?: Variables): Promise<void> {
    const variables = (await this.program.leftoverVariables()) ?? shown
    // A running container keeps its ports while its environment cannot be prepared.
    const address = variables?.FLEET_PRIVATE_ADDRESS
    this.address ??= address
    this.adoptedAt =
      address === undefined ? undefined : { address, subnet: subnetAround(address), variables: variables! }
    await this.resolve(variables)
      .then(instance => this.layer.workloads.runtimes.of(this.workload()!)?.adopt?.(instance))
      .catch(error =>
        this.layer.init.log.error(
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
    this.monitor.update()
  }

  /**
   * Restarts the program if the host has lost the address that the program was started with. Other variable changes are
   * only reported, because restarting a reachable program needs a permit.
   */
  private async followVariables(): Promise<void> {
    const { log } = this.layer.init
    const change = await this.follower.check()
    const { state } = this.program.state()
    if (state !== 'running' && state !== 'backoff') return
    if (change?.isUnreachable === true) {
      log.warn({ event: 'address-changed' }, `${change.reason}; restarting the program`)
      return this.restart()
    }
    if (change?.reason === this.outdated) return
    this.outdated = change?.reason
    if (change !== undefined) log.warn(`${change.reason}; the program keeps using the old value until it restarts`)
    this.monitor.update()
  }

  /** Nothing reaches an address that the host has given up, so this restart needs no permit. */
  private async followAddress(): Promise<void> {
    const { host, log } = this.layer.init
    const attached = this.started?.instance.attached
    if (attached === undefined || this.program.state().state !== 'running') return
    const subnet = host.network!.subnetOf(attached)
    if (subnet !== undefined && addressIn(subnet, this.colour) === this.address) return
    log.warn({ event: 'address-changed' }, `the private address ${this.address} is gone; restarting the program`)
    await this.restart()
  }

  private async choosePort({ usesFleetPort }: RunSettings, recorded: string | undefined): Promise<number | undefined> {
    if (usesFleetPort !== true) return undefined
    const { host, layer } = this.layer.init
    const holder = `${layer} ${this.colour}`
    if (host.freePorts.keep(holder, Number(recorded))) return Number(recorded)
    return host.freePorts.take({
      holder,
      preferred: this.port,
      isClaimed: port => !!host.ports?.isClaimed(port, layer),
    })
  }

  private async resolve({ FLEET_PORT, FLEET_PRIVATE_ADDRESS, ...recorded }: Variables = {}): Promise<ProgramInstance> {
    const { init, context, workloads } = this.layer
    const { slot, digest: image, directory } = this.place()!
    const workload = this.workload()!
    this.port = await this.choosePort(workload.run, FLEET_PORT)
    const ofHost = await this.follower.begin(workload.run, recorded)
    const given = this.port === undefined ? ofHost : { ...ofHost, FLEET_PORT: `${this.port}` }
    this.outdated = undefined
    // A new instance keeps its environment when its slot becomes current.
    const variables = { FLEET_IMAGE_CURRENT: image, FLEET_SLOT: slot }
    const resolved = await workloads.resolve(workload, {
      image,
      slot: directory,
      variables,
      given,
      colour: this.colour,
    })
    this.address = resolved.attached && (FLEET_PRIVATE_ADDRESS ?? resolved.attached.address)
    const instance = { ...resolved, colour: this.colour }
    const runtime = workloads.runtimes.of(workload)!
    const shell = await runtime.shell(instance)
    const imageChecks = (await runtime.checks?.(instance)) ?? []
    if (slot === context.slots.current().slot) await this.layer.data.watch(runtime.hostVolumes?.(instance) ?? [])
    this.started = { instance, given, imageChecks, shell: { ...shell, redact: init.host.secrets.redact } }
    return instance
  }

  private recordedVariables(): Variables | undefined {
    const own = {
      ...(this.port && { FLEET_PORT: `${this.port}` }),
      ...(this.address && { FLEET_PRIVATE_ADDRESS: this.address }),
    }
    return this.started === undefined && Object.keys(own).length === 0 ? undefined : { ...this.started?.given, ...own }
  }

  private spec(): ProgramSpec | undefined {
    const { colour } = this
    const { context, workloads, data } = this.layer
    const [place, workload] = [this.place(), this.workload()]
    const runtime = workload && workloads.runtimes.of(workload)
    if (place === undefined || workload === undefined || runtime === undefined) return undefined
    const { stopSignal: signal = DEFAULT_STOP.signal, killMode: mode = DEFAULT_STOP.mode } = workload.run
    const invocation: ProgramSpec['invocation'] = async () => {
      await data.prepare(place.digest)
      // Give the slot its own copies of hard-linked files if the program could modify them. That happens, for example,
      // if the layer was added to the host's configuration after the slot was staged.
      if (!(await workloads.isConfined(workload))) await context.slots.unshare(place.slot)
      const instance = await this.resolve()
      await configureIngress(this.layer.init.host, workload, instance)
      const launch = await runtime.invocation(instance)
      return { ...launch, cgroup: (await runtime.limit?.(instance.run, colour)) ?? launch.cgroup }
    }
    return {
      cwd: place.directory,
      stopTimeout: this.run().stopTimeout,
      stopMethod: { signal, mode },
      invocation,
      variables: () => this.recordedVariables(),
      onUnrecorded: variables => this.resolveAdopted(variables),
      stop: runtime.stop && (() => runtime.stop!(this.run(), colour)),
      exitCause: async () => runtime.exitCause?.(colour),
      ending: this.endingPolicy(place.digest, workload.run, runtime),
    }
  }

  private endingPolicy(image: Digest, run: RunSettings, runtime: Runtime): EndingPolicy | undefined {
    const { outcomes, init } = this.layer
    const { oneShot, stopped, restart = 'always' } = run
    if (stopped !== undefined) return { outcome: () => STOPPED, exited: async () => STOPPED }
    if (restart === 'always' && oneShot === undefined) return undefined
    return {
      // A host takes a one-shot release only after its command has succeeded, as the deploy's pre-deploy command.
      outcome: () => (oneShot === undefined ? outcomes.of(image) : COMPLETED),
      exited: async ending => {
        if (await runtime.wasInterrupted?.(this.colour).catch(() => true)) return undefined
        const outcome = await outcomes.exited(image, restart, ending)
        if (outcome !== undefined)
          await runtime.stopped(this.colour).catch(err => init.log.warn({ err }, 'cannot clean up after the program'))
        return outcome
      },
    }
  }
}

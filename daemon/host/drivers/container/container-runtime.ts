import { mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Digest, FleetError, type RunSettings, settings, sha256 } from '../../../../protocol/index.ts'
import type { Check, CheckShell } from '../checks/health.ts'
import type { DataOwners } from '../data/data-owners.ts'
import type { Pausable } from '../data/pause.ts'
import type { Whereabouts } from '../metered.ts'
import { isForwarded } from '../private-network.ts'
import type { Colour } from '../process/colours.ts'
import type { Invocation } from '../process/program.ts'
import type { ExitCause } from '../process/supervisor.ts'
import type { OneOff, ProgramInstance, Runtime, RuntimeInit } from '../runtime.ts'
import type { Workload } from '../workload.ts'
import { AppData, accessFor } from './access.ts'
import { Container, type ContainerInit, writeIfChanged } from './container.ts'
import { type Engine, removeContainer, stopContainer, wasInterrupted } from './engine.ts'
import { assertVariableName, containerEnvironment } from './environment.ts'
import { execInContainer } from './exec.ts'
import { findEngine, probeEngine } from './find-engine.ts'
import { programArguments, settingFlags } from './flags.ts'
import { imageChecks } from './healthcheck.ts'
import { createHostPaths } from './host-paths.ts'
import { assertSupported } from './host-support.ts'
import { assertNoDataHidden, imageMounts } from './image-volumes.ts'
import { EngineImages, type LoadedImage } from './images.ts'
import { inspect } from './inspect.ts'
import { readLayout } from './layout.ts'
import { AnonymousVolumes } from './legacy/anonymous-volumes.ts'
import { limitProblem } from './limits.ts'
import { checkSources, type Mount, planMounts } from './mounts.ts'
import { nameFlags } from './name-flags.ts'
import { assertCanJoinNetwork, ensureNetwork, networkFlags, pruneNetworks } from './networks.ts'
import { pausableContainers } from './pausable.ts'
import { assertConsent } from './powers.ts'
import { ContainerProbes, START_CHECK } from './probes.ts'
import { stopCommandOf } from './stop-command.ts'
import { AppStorage, type StorageUser } from './storage.ts'

/**
 * Files that podman's monitor (conmon) creates in its working directory, which is the slot. Drift scans ignore them.
 */
export const ENGINE_FILES = ['oom']

/** Gives a command an input that stays open and silent, also without the daemon: an unused pseudoterminal. */
const WITH_OPEN_INPUT = ['/bin/sh', '-c', 'exec "$@" <>/dev/ptmx', 'sh']

/**
 * Runs a slot's OCI image with the host's container engine, podman or docker. fleetd supervises the engine's client
 * process, which relays the container's output and exit code.
 */
export const createContainerRuntime = (init: RuntimeInit): ContainerRuntime => new ContainerRuntime(init)

export class ContainerRuntime implements Runtime {
  private readonly name: string
  /** The containers of the app's instances. Each has a fixed name, so the engine never runs two of one colour. */
  private readonly main: Readonly<Record<Colour, Container>>
  /** A directory that only the daemon can enter. */
  private readonly directory: string
  private readonly data: AppData
  private readonly images: EngineImages
  private readonly anonymous: AnonymousVolumes
  private readonly storage: AppStorage
  private readonly running = new Set<string>()
  private found: Engine | undefined

  constructor(private readonly init: RuntimeInit) {
    const { node, layer, directory, host, log } = init
    const words = layer.toLowerCase().match(/[a-z0-9]+/g) ?? []
    const name = ['fleetd', ...words, sha256(Buffer.from(`${node}/${layer}`)).slice(0, 12)].join('-')
    this.directory = join(directory, 'container')
    this.data = new AppData(host.dataDirectory(layer), join(this.directory, 'data-owner'))
    this.name = name
    const areImageVolumesHeld = (): boolean => this.anonymous.areHeld
    this.storage = new AppStorage({ ...init, records: this.directory, scratch: `${name}-copy`, areImageVolumesHeld })
    this.main = {
      blue: this.container({ name, directory: this.directory, isMain: true }),
      green: this.container({ name: `${name}-green`, directory: join(this.directory, 'green'), isMain: true }),
    }
    this.anonymous = new AnonymousVolumes(name, this.directory, this.data.path)
    this.images = new EngineImages(name, join(directory, 'slots'), join(this.directory, 'loaded'), log)
  }

  async verify(workload: Pick<Workload, 'run' | 'fromRelease'>): Promise<void> {
    const { mounts } = this.plan(workload)
    await checkSources(mounts, this.data.path)
    await assertNoDataHidden(mounts, this.data.path)
    await this.storage.verify(mounts)
    await this.ownersFor(workload)?.verifyVolumes(this.hostPaths(workload))
    this.found = await findEngine(await this.lastEngine())
    if (workload.run.network === 'private' && workload.run.networkMode !== 'none') assertCanJoinNetwork(this.found)
    await assertSupported(this.found, workload.run)
  }

  async verifyChange(current: Workload, next: Workload): Promise<void> {
    const mountsOf = ({ run }: Workload): Mount[] => this.mountsOf({ run, fromRelease: false })
    if (next.run.sharedVolumes !== undefined) await this.storage.shared.verifyChange(mountsOf(current), mountsOf(next))
  }

  hostVolumes(workload: Pick<Workload, 'run' | 'fromRelease'>): string[] {
    const shared = this.mountsOf({ ...workload, fromRelease: false }).flatMap(
      ({ shared }) => shared?.data.volume(shared.name) ?? [],
    )
    return [...this.hostPaths(workload), ...new Set(shared)]
  }

  restoreFiles(image: Digest, run: RunSettings, instance: () => Promise<ProgramInstance>): Promise<boolean> {
    return this.storage.restore(image, run, async () => this.storageUser(await instance()))
  }

  async limitProblem({ resources }: RunSettings): Promise<string | undefined> {
    if (resources === undefined) return undefined
    // Ignore a missing engine here. It is reported when the container is verified or started.
    return this.engine().then(
      engine => limitProblem(engine, resources),
      () => undefined,
    )
  }

  async isConfined(): Promise<boolean> {
    return true
  }

  async load(image: Digest, slot: string, signal: AbortSignal): Promise<void> {
    const { kind = 'oci' } = this.init.host.manifestOf(image) ?? {}
    if (kind !== 'oci')
      throw new FleetError(
        'refused',
        `layer ${this.init.layer} runs containers, but image ${image.slice(0, 12)} is of kind "${kind}"; use a container image`,
      )
    await this.images.stage(await this.engine(), image, slot, signal)
    await this.storage.copies.prune().catch(error => this.warnOfLeftovers(error))
  }

  /** Checks that the new container can start, so that problems are found before the old container is stopped. */
  async activate(instance: ProgramInstance): Promise<void> {
    containerEnvironment(instance, (await this.engine()).name)
    await checkSources(this.plan(instance).mounts, this.data.path)
    await this.accessOf(instance)
    const image = await this.loaded(instance)
    settingFlags(image, instance, await this.main.blue.userOf(image, instance.run))
    programArguments(image, instance.run)
    await this.storage.stage(await this.storageUser(instance))
  }

  async dataOwner(instance: ProgramInstance): Promise<number | undefined> {
    // The volumes that fleetd 0.2 left with the engine move to FLEET_DATA only once their container has stopped.
    return this.anonymous.areHeld ? undefined : ((await this.accessOf(instance)).owner?.uid ?? process.geteuid?.())
  }

  async adopt(instance: ProgramInstance): Promise<void> {
    this.running.add(this.main[instance.colour ?? 'blue'].name)
    const kept = imageMounts((await readLayout(instance.slot)).volumes, this.plan(instance).mounts)
    const targets = kept.map(({ target }) => target)
    if (instance.colour !== 'green') await this.anonymous.hold(await this.engine(), targets)
    await this.claimVolumes(instance)
  }

  async invocation(instance: ProgramInstance): Promise<Invocation> {
    const { colour = 'blue' } = instance
    const { mounts, ports } = this.plan(instance)
    // Probe Docker again, because it may have restarted with different settings, such as userns-remap.
    if (this.found?.name === 'docker') this.found = await probeEngine('docker')
    const image = await this.loaded(instance)
    await mkdir(this.directory, { recursive: true, mode: 0o700 })
    await writeIfChanged(join(this.directory, 'engine'), image.engine.name)
    if (colour === 'blue') await this.anonymous.save(image.engine, instance.run.stopTimeout)
    await assertNoDataHidden(mounts, this.data.path)
    await createHostPaths(image, mounts, `${this.main[colour].name}-paths`)
    await this.claimVolumes(instance)
    const network = await this.join(image.engine, instance, true)
    const { tty, stdinOpen } = instance.run
    // A terminal's input never ends, and an engine would want a terminal of its own for --interactive.
    const streams = tty ? ['--tty'] : stdinOpen ? ['--interactive'] : []
    const invocation = await this.main[colour].invocation(image, instance, mounts, [...ports, ...network, ...streams])
    return stdinOpen && !tty ? { ...invocation, command: [...WITH_OPEN_INPUT, ...invocation.command] } : invocation
  }

  /**
   * Creates a container for a one-off command, with a name that ends in `id`. The container publishes no ports and does
   * not change the ownership of the app's data, unless it `isMain`.
   */
  oneOff(id: string, directory: string, isMain = false): OneOff {
    const container = this.container({ name: `${this.name}-run-${id}`, directory, isMain })
    this.running.add(container.name)
    return {
      invocation: async (instance, { hasInput, hasTerminal }) => {
        const image = await this.loaded(instance)
        await createHostPaths(image, this.plan(instance).mounts, `${container.name}-paths`)
        await this.claimVolumes(instance)
        const flags = [
          ...(hasInput ? ['--interactive'] : []),
          ...(hasTerminal ? ['--tty'] : []),
          ...(await this.join(image.engine, instance, false)),
        ]
        const stopCommand = stopCommandOf(image.engine.name, container.name, instance.run.stopTimeout)
        return { ...(await container.invocation(image, instance, this.plan(instance).mounts, flags)), stopCommand }
      },
      exitCause: () => this.exitCauseOf(container).catch(() => undefined),
      remove: () => this.cleanUp(container),
    }
  }

  exec(id: string, colour: Colour): OneOff {
    return execInContainer(id, this.main[colour].name, () => this.engineIfAny())
  }

  async shell({ slot, image, colour = 'blue' }: ProgramInstance): Promise<CheckShell> {
    const { name } = this.main[colour]
    const engine = await this.engine()
    const { probe } = new ContainerProbes(engine, name)
    // Pass only FLEET_IMAGE, the image that a hook is run for. The container already has the other variables.
    const interpreter = [engine.name, 'exec', '--env=FLEET_IMAGE', name, '/bin/sh', '-c'] as const
    return { cwd: slot, env: { FLEET_IMAGE: image }, interpreter, appDirectories: [slot, this.data.path], probe }
  }

  async checks({ slot, run }: ProgramInstance): Promise<Check[]> {
    return [START_CHECK, ...(run.healthcheck === false ? [] : imageChecks(await readLayout(slot)))]
  }

  /**
   * Stops the container with the engine's `stop` command. Signalling the client process instead would bypass the
   * image's STOPSIGNAL, and remote podman 4.4 and later would deliver the signal twice.
   */
  async stop({ stopTimeout }: RunSettings, colour: Colour = 'blue'): Promise<void> {
    await stopContainer(await this.engine(), this.main[colour].name, stopTimeout)
  }

  async isRunning(colour: Colour): Promise<boolean> {
    return (await inspect(await this.engine(), this.main[colour].name))?.State.Running === true
  }

  async locate(colour: Colour): Promise<Whereabouts | undefined> {
    const found = await inspect(await this.engine(), this.main[colour].name)
    return found?.State.Running === true ? { pid: found.State.Pid, cgroup: found.Id } : undefined
  }

  async pausable(): Promise<Pausable | undefined> {
    return this.running.size === 0 ? undefined : pausableContainers(await this.engine(), [...this.running])
  }

  async forgetFiles(): Promise<void> {
    await this.data.forgetOwner()
    await this.storage.forgetFiles()
  }

  exitCause(colour: Colour = 'blue'): Promise<ExitCause | undefined> {
    return this.exitCauseOf(this.main[colour])
  }

  async wasInterrupted(colour: Colour = 'blue'): Promise<boolean> {
    return wasInterrupted(await this.engine(), this.main[colour].name)
  }

  stopped(colour: Colour = 'blue'): Promise<void> {
    return this.cleanUp(this.main[colour])
  }

  async unload(image: Digest): Promise<void> {
    await this.storage.copies.prune().catch(error => this.warnOfLeftovers(error))
    const engine = await this.engineIfAny()
    if (engine === undefined) return
    await this.images.unload(engine, image)
    const { network } = this.init.host
    if (network !== undefined)
      await pruneNetworks(engine, () => network.subnets()).catch(error => this.warnOfLeftovers(error))
  }

  /** Prepares the app's bridge if it is on the private network, and returns the flags that attach a container to it. */
  private async join(engine: Engine, instance: ProgramInstance, isInstance: boolean): Promise<string[]> {
    const { attached, run } = instance
    const names = await nameFlags(engine, instance)
    // On the host's interfaces, the rules know a container as they know a program: by its user.
    if (attached?.runtime === 'process') await this.init.host.network!.attach(attached, await this.uidOf(instance))
    if (run.networkMode !== undefined) return [`--network=${run.networkMode}`, ...names]
    if (attached === undefined) return names
    const network = this.init.host.network!
    await pruneNetworks(engine, () => network.subnets())
    await ensureNetwork(engine, attached.subnet)
    return [...networkFlags(engine, attached, isInstance), ...names]
  }

  private async uidOf(instance: ProgramInstance): Promise<number> {
    return (await this.accessOf(instance)).owner?.uid ?? 0
  }

  private async accessOf(instance: ProgramInstance): Promise<ReturnType<typeof accessFor>> {
    const image = await this.loaded(instance)
    return accessFor(image.engine, await this.main.blue.userOf(image, instance.run))
  }

  private async exitCauseOf(container: Container): Promise<ExitCause | undefined> {
    return (await container.ranOutOfMemory(await this.engine())) ? 'out-of-memory' : undefined
  }

  private async cleanUp(container: Container): Promise<void> {
    const engine = await this.engineIfAny()
    // Allow no grace period, because the program's stop timeout has already passed.
    if (engine !== undefined) await removeContainer(engine, container.name, 0)
    if (engine !== undefined && container === this.main.blue)
      await this.anonymous.save(engine, 0).catch(error => this.warnOfLeftovers(error))
    await container.deleteFiles()
    await container.releaseVolumes().catch(error => this.warnOfLeftovers(error))
  }

  /** The data of a layer in the host's configuration belongs to no group. */
  private ownersFor({ fromRelease }: Pick<Workload, 'fromRelease'>): DataOwners | undefined {
    return fromRelease ? this.init.host.dataOwners : undefined
  }

  private async claimVolumes(instance: ProgramInstance): Promise<void> {
    await this.ownersFor(instance)?.claimVolumes(this.hostPaths(instance))
  }

  private container(init: Pick<ContainerInit, 'name' | 'directory' | 'isMain'>): Container {
    return new Container({ ...init, data: this.data, storage: this.storage, running: this.running })
  }

  private async storageUser(instance: ProgramInstance): Promise<StorageUser> {
    const image = await this.loaded(instance)
    return {
      image,
      instance,
      user: await this.main.blue.userOf(image, instance.run),
      mounts: this.plan(instance).mounts,
    }
  }

  private mountsOf(workload: Pick<Workload, 'run' | 'fromRelease'>): Mount[] {
    return this.storage.shared.assign(planMounts(workload, this.data.path, this.init.host.releaseUsers), workload.run)
  }

  /** The paths of the host that the container may write to. */
  private hostPaths(workload: Pick<Workload, 'run' | 'fromRelease'>): string[] {
    // Listing them needs no consent. Mounting them does.
    const mounts = this.mountsOf({ ...workload, fromRelease: false })
    return mounts.filter(({ kind, options }) => kind === 'host' && !options.includes('ro')).map(({ source }) => source)
  }

  /** Computes the mounts and port flags. It validates them again, since expanding variables can make them invalid. */
  private plan(workload: Pick<Workload, 'run' | 'fromRelease'>): { mounts: Mount[]; ports: string[] } {
    for (const name of Object.keys(workload.run.env)) assertVariableName(name)
    assertConsent(workload, this.init.host.releaseUsers)
    const mounts = this.mountsOf(workload)
    if (workload.run.ingress !== undefined) {
      const { path } = this.init.host.ingress
      mounts.push({ kind: 'daemon', source: path, target: path, options: ['ro'] })
    }
    const ports = workload.run.networkMode === undefined ? workload.run.ports : []
    return { mounts, ports: ports.filter(port => !isForwarded(workload.run, port)).map(publishFlag) }
  }

  private async loaded({ image, slot, run }: ProgramInstance): Promise<LoadedImage> {
    const engine = { ...(await this.engine()), ...(run.userns === 'host' && { idMap: undefined }) }
    return { engine, name: this.images.nameOf(image), layout: await this.images.ensure(engine, image, slot) }
  }

  /** Returns the engine that last ran this layer, so that the layer keeps using it if a second engine is installed. */
  private lastEngine(): Promise<string | undefined> {
    return readFile(join(this.directory, 'engine'), 'utf8').catch(() => undefined)
  }

  private async engine(): Promise<Engine> {
    this.found ??= await findEngine(await this.lastEngine())
    return this.found
  }

  /** Returns the engine, or undefined if none works, so that the app can still be stopped and undeployed. */
  private engineIfAny(): Promise<Engine | undefined> {
    return this.engine().catch(error => void this.warnOfLeftovers(error))
  }

  private warnOfLeftovers(error: unknown): void {
    this.init.log.warn({ err: error }, 'failed to clean up a container or its volumes')
  }
}

function publishFlag(port: string): string {
  // Docker reads a value with `=` as a list of options, which an unknown variable would let through.
  const problem = /[=,]/.test(port) ? 'expected only an address and ports' : settings.portProblem(port)
  if (problem !== undefined)
    throw new FleetError('refused', `cannot publish port ${JSON.stringify(port)} on this host: ${problem}`)
  // Put an IPv6 address in brackets. Compose allows omitting them, but podman and Docker do not.
  return `--publish=${port.toLowerCase().replace(/^([^[]*:.*)(:[\d-]*:[^:]+)$/, '[$1]$2')}`
}

import { mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Digest, FleetError, type RunSettings, settings, sha256 } from '../../../../protocol/index.ts'
import type { Shell } from '../../../base/command.ts'
import type { Check } from '../checks/health.ts'
import type { Invocation } from '../process/program.ts'
import type { ExitCause } from '../process/supervisor.ts'
import type { OneOff, ProgramInstance, Runtime, RuntimeInit } from '../runtime.ts'
import type { Workload } from '../workload.ts'
import { AppData, accessFor } from './access.ts'
import { Container, type LoadedImage, writeIfChanged } from './container.ts'
import { type Engine, removeContainer, stopArguments, stopContainer } from './engine.ts'
import { assertVariableName, containerEnvironment } from './environment.ts'
import { findEngine, probeEngine } from './find-engine.ts'
import { imageChecks } from './healthcheck.ts'
import { EngineImages } from './images.ts'
import { readLayout } from './layout.ts'
import { limitProblem } from './limits.ts'
import { checkSources, type Mount, planMounts } from './mounts.ts'

/**
 * Files that podman's monitor (conmon) creates in its working directory, which is the slot. Drift scans ignore them.
 */
export const ENGINE_FILES = ['oom']

/**
 * Runs a slot's OCI image with the host's container engine, podman or docker. fleetd supervises the engine's client
 * process, which relays the container's output and exit code.
 */
export const createContainerRuntime = (init: RuntimeInit): ContainerRuntime => new ContainerRuntime(init)

export class ContainerRuntime implements Runtime {
  /** The app's main container. Every release uses the same name, so the engine never runs two at once. */
  private readonly main: Container
  /** A directory that only the daemon can enter. */
  private readonly directory: string
  private readonly data: AppData
  private readonly images: EngineImages
  private found: Engine | undefined

  constructor(private readonly init: RuntimeInit) {
    const { node, layer, directory, host, log } = init
    const words = layer.toLowerCase().match(/[a-z0-9]+/g) ?? []
    const name = ['fleetd', ...words, sha256(Buffer.from(`${node}/${layer}`)).slice(0, 12)].join('-')
    this.directory = join(directory, 'container')
    this.data = new AppData(host.dataDirectory(layer), join(this.directory, 'data-owner'))
    this.main = new Container({ name, directory: this.directory, data: this.data, isMain: true })
    this.images = new EngineImages(name, join(directory, 'slots'), join(this.directory, 'loaded'), log)
  }

  async verify(workload: Pick<Workload, 'run' | 'fromRelease'>): Promise<void> {
    await checkSources(this.plan(workload).mounts, this.data.path)
    this.found = await findEngine(await this.lastEngine())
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
  }

  /** Checks that the new container can start, so that problems are found before the old container is stopped. */
  async activate(instance: ProgramInstance): Promise<void> {
    containerEnvironment(instance)
    await checkSources(this.plan(instance).mounts, this.data.path)
    const image = await this.loaded(instance)
    accessFor(image.engine, await this.main.userOf(image, instance.run))
  }

  async invocation(instance: ProgramInstance): Promise<Invocation> {
    const { mounts, ports } = this.plan(instance)
    // Probe Docker again, because it may have restarted with different settings, such as userns-remap.
    if (this.found?.name === 'docker') this.found = await probeEngine('docker')
    const image = await this.loaded(instance)
    await mkdir(this.directory, { recursive: true, mode: 0o700 })
    await writeIfChanged(join(this.directory, 'engine'), image.engine.name)
    return this.main.invocation(image, instance, mounts, ports)
  }

  /**
   * Creates a container for a one-off command, with a name that ends in `id`. The container publishes no ports and does
   * not change the ownership of the app's data.
   */
  oneOff(id: string, directory: string): OneOff {
    const container = new Container({ name: `${this.main.name}-run-${id}`, directory, data: this.data, isMain: false })
    return {
      invocation: async (instance, { hasInput, hasTerminal }) => {
        const image = await this.loaded(instance)
        const flags = [...(hasInput ? ['--interactive'] : []), ...(hasTerminal ? ['--tty'] : [])]
        const stopCommand = [image.engine.name, ...stopArguments(container.name, instance.run.stopTimeout)]
        return { ...(await container.invocation(image, instance, this.plan(instance).mounts, flags)), stopCommand }
      },
      exitCause: () => this.exitCause(container).catch(() => undefined),
      remove: () => this.stopped(container),
    }
  }

  async shell({ slot, image }: ProgramInstance): Promise<Shell> {
    const { name } = await this.engine()
    // Pass only FLEET_IMAGE, the image that a hook is run for. The container already has the other variables.
    const interpreter = [name, 'exec', '--env=FLEET_IMAGE', this.main.name, '/bin/sh', '-c'] as const
    return { cwd: slot, env: { FLEET_IMAGE: image }, interpreter, appDirectories: [slot, this.data.path] }
  }

  async checks({ slot, run }: ProgramInstance): Promise<Check[]> {
    if (run.healthcheck === false) return []
    return imageChecks(await readLayout(slot), [(await this.engine()).name, 'exec', this.main.name])
  }

  /**
   * Stops the container with the engine's `stop` command. Signalling the client process instead would bypass the
   * image's STOPSIGNAL, and remote podman 4.4 and later would deliver the signal twice.
   */
  async stop({ stopTimeout }: RunSettings): Promise<void> {
    await stopContainer(await this.engine(), this.main.name, stopTimeout)
  }

  async exitCause(container = this.main): Promise<ExitCause | undefined> {
    return (await container.ranOutOfMemory(await this.engine())) ? 'out-of-memory' : undefined
  }

  async stopped(container = this.main): Promise<void> {
    const engine = await this.engineIfAny()
    // Allow no grace period, because the program's stop timeout has already passed.
    if (engine !== undefined) await removeContainer(engine, container.name, 0)
    await container.deleteFiles()
    await container.releaseVolumes().catch(error => this.warnOfLeftovers(error))
  }

  async unload(image: Digest): Promise<void> {
    const engine = await this.engineIfAny()
    if (engine !== undefined) await this.images.unload(engine, image)
  }

  /** Computes the mounts and port flags. It validates them again, since expanding variables can make them invalid. */
  private plan(workload: Pick<Workload, 'run' | 'fromRelease'>): { mounts: Mount[]; ports: string[] } {
    for (const name of Object.keys(workload.run.env)) assertVariableName(name)
    const mounts = planMounts(workload, this.data.path, this.init.host.releaseUsers)
    return { mounts, ports: workload.run.ports.map(publishFlag) }
  }

  private async loaded({ image, slot }: ProgramInstance): Promise<LoadedImage> {
    const engine = await this.engine()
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
  const problem = settings.portProblem(port)
  if (problem !== undefined)
    throw new FleetError('refused', `cannot publish port ${JSON.stringify(port)} on this host: ${problem}`)
  // Put an IPv6 address in brackets. Compose allows omitting them, but podman and Docker do not.
  return `--publish=${port.toLowerCase().replace(/^([^[]*:.*)(:[\d-]*:[^:]+)$/, '[$1]$2')}`
}

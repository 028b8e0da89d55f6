import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Digest, FleetError, type RunSettings, settings, sha256 } from '../../../../protocol/index.ts'
import type { Shell } from '../../../base/command.ts'
import { resolverFlags } from '../../resolver/index.ts'
import type { Invocation } from '../process/program.ts'
import type { ProgramInstance, Runtime, RuntimeInit } from '../runtime.ts'
import type { Workload } from '../workload.ts'
import { type Engine, findEngine, removeContainer } from './engine.ts'
import { assertVariableName, containerEnvironment } from './environment.ts'
import { EngineImages } from './images.ts'
import { checkSources, clearScratch, type Mount, type MountPlaces, planMounts, prepareMounts } from './mounts.ts'
import { type ContainerUser, findUser } from './user.ts'
import { VolumePins } from './volume-pins.ts'

/**
 * The supervisor captures the output and runs the checks, so the engine does neither. Containers may not create device
 * nodes, because those in FLEET_DATA would work on the host.
 */
const FIXED_FLAGS = ['--rm', '--pull=never', '--log-driver=none', '--no-healthcheck', '--cap-drop=MKNOD']

/**
 * Runs the OCI layout in a slot with the host's podman or docker. The supervised process is the engine's client, which
 * passes on signals, output and the exit code. A setting only ever becomes the value in `--flag=value`, or an argument
 * after the image's name.
 */
export const createContainerRuntime = (init: RuntimeInit): Runtime => new ContainerRuntime(init)

class ContainerRuntime implements Runtime {
  /** The same for every release of the layer, so the engine itself never lets two of them run. */
  private readonly name: string
  /** A directory that only the daemon can enter. */
  private readonly directory: string
  private readonly places: MountPlaces
  private readonly images: EngineImages
  private found: Engine | undefined
  private user: { readonly key: string; readonly ids: ContainerUser } | undefined

  constructor(private readonly init: RuntimeInit) {
    const { node, layer, directory, host, log } = init
    const words = layer.toLowerCase().match(/[a-z0-9]+/g) ?? []
    this.name = ['fleetd', ...words, sha256(Buffer.from(`${node}/${layer}`)).slice(0, 12)].join('-')
    this.directory = join(directory, 'container')
    this.places = {
      data: host.dataDirectory(layer),
      scratch: join(this.directory, 'scratch'),
      pins: new VolumePins(this.name),
    }
    this.images = new EngineImages(this.name, join(directory, 'slots'), join(this.directory, 'loaded'), log)
  }

  async verify(workload: Pick<Workload, 'run' | 'fromRelease'>): Promise<void> {
    await checkSources(this.plan(workload).mounts, this.places.data)
    this.found = await findEngine(await this.lastEngine())
  }

  async isConfined(): Promise<boolean> {
    return true
  }

  async load(image: Digest, slot: string, signal: AbortSignal): Promise<void> {
    const { kind = 'oci' } = this.init.host.manifestOf(image) ?? {}
    if (kind !== 'oci')
      throw new FleetError(
        'refused',
        `layer ${this.init.layer} runs containers, and image ${image.slice(0, 12)} is a ${kind}; use a container image`,
      )
    await this.images.stage(await this.engine(), image, slot, signal)
  }

  /** Finds out what would stop the container from starting while the old one still serves. */
  async activate(instance: ProgramInstance): Promise<void> {
    containerEnvironment(instance)
    await checkSources(this.plan(instance).mounts, this.places.data)
    await this.loadAndFindUser(await this.engine(), instance)
  }

  async invocation(instance: ProgramInstance): Promise<Invocation> {
    const { run, image } = instance
    const engine = await this.engine()
    // A container outlives a client that crashed.
    await removeContainer(engine, this.name, run.stopTimeout)
    const { mounts, ports } = this.plan(instance)
    const environment = containerEnvironment(instance)
    const user = await this.loadAndFindUser(engine, instance)
    await mkdir(this.directory, { recursive: true, mode: 0o700 })
    await this.write('engine', engine.name)
    await this.write('env', environment.file)
    const flags = [
      `--name=${this.name}`,
      ...FIXED_FLAGS,
      // Podman would copy the daemon's proxy settings, passwords included, into the container.
      ...(engine.name === 'podman' ? ['--http-proxy=false'] : []),
      `--stop-timeout=${Math.ceil(run.stopTimeout / 1000)}`,
      `--env-file=${join(this.directory, 'env')}`,
      ...environment.flags,
      ...ports,
      ...resolverFlags(),
      ...(await prepareMounts(mounts, this.places, engine, user)),
      ...(run.user === undefined ? [] : [`--user=${run.user}`]),
    ]
    const program = programArguments(this.images.nameOf(image), run.command)
    return { command: [engine.name, 'run', ...flags, ...program], env: environment.client }
  }

  async shell({ slot, image }: ProgramInstance): Promise<Shell> {
    const { name } = await this.engine()
    // The container has every other variable already. A hook also gets the image that it concerns.
    const interpreter = [name, 'exec', '--env=FLEET_IMAGE', this.name, '/bin/sh', '-c'] as const
    return { cwd: slot, env: { FLEET_IMAGE: image }, interpreter, appDirectories: [slot, this.places.data] }
  }

  async stopped(): Promise<void> {
    const engine = await this.engineIfAny()
    // The program's stop timeout has already passed.
    if (engine !== undefined) await removeContainer(engine, this.name, 0)
    await rm(join(this.directory, 'env'), { force: true })
    await clearScratch(this.places.scratch)
    await this.places.pins
      .release()
      .catch(error => this.init.log.warn({ err: error }, 'cannot clean up after a container'))
  }

  async unload(image: Digest): Promise<void> {
    const engine = await this.engineIfAny()
    if (engine !== undefined) await this.images.unload(engine, image)
  }

  /** Variables can make a valid setting invalid, so the settings are checked again with this host's values. */
  private plan(workload: Pick<Workload, 'run' | 'fromRelease'>): { mounts: Mount[]; ports: string[] } {
    for (const name of Object.keys(workload.run.env)) assertVariableName(name)
    const mounts = planMounts(workload, this.places.data, this.init.host.releaseUsers)
    return { mounts, ports: workload.run.ports.map(publishFlag) }
  }

  private async loadAndFindUser(engine: Engine, { image, slot, run }: ProgramInstance): Promise<ContainerUser> {
    const layout = await this.images.ensure(engine, image, slot)
    const user = run.user ?? layout.user
    const key = `${image}/${user}`
    if (this.user?.key !== key)
      this.user = { key, ids: await findUser(engine, this.images.nameOf(image), user, `${this.name}-lookup`) }
    return this.user.ids
  }

  /** A layer stays with the engine that runs its container, also after the other one was installed. */
  private lastEngine(): Promise<string | undefined> {
    return readFile(join(this.directory, 'engine'), 'utf8').catch(() => undefined)
  }

  private async engine(): Promise<Engine> {
    this.found ??= await findEngine(await this.lastEngine())
    return this.found
  }

  /** A host that has lost its engine must still be able to stop and undeploy the app. */
  private engineIfAny(): Promise<Engine | undefined> {
    return this.engine().catch(error => void this.init.log.warn({ err: error }, 'cannot clean up after a container'))
  }

  /** Leaves an unchanged file alone, so that a full disk does not prevent a restart. */
  private async write(name: string, content: string): Promise<void> {
    const path = join(this.directory, name)
    if ((await readFile(path, 'utf8').catch(() => undefined)) !== content)
      await writeFile(path, content, { mode: 0o600 })
  }
}

function publishFlag(port: string): string {
  const problem = settings.portProblem(port)
  if (problem !== undefined) throw new FleetError('refused', `port ${JSON.stringify(port)} on this host: ${problem}`)
  // Compose allows an IPv6 address without brackets, and the engines do not.
  return `--publish=${port.toLowerCase().replace(/^([^[]*:.*)(:[\d-]*:[^:]+)$/, '[$1]$2')}`
}

/** A list replaces the image's CMD, as in Compose. A string is run by the shell instead of ENTRYPOINT and CMD. */
const programArguments = (image: string, command: RunSettings['command'] = []): string[] =>
  typeof command === 'string' ? ['--entrypoint=/bin/sh', image, '-c', command] : [image, ...command]

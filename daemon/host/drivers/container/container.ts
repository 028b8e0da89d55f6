import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import pLimit from 'p-limit'
import type { RunSettings } from '../../../../protocol/index.ts'
import type { Invocation } from '../process/program.ts'
import type { ProgramInstance } from '../runtime.ts'
import { type AppData, accessFor } from './access.ts'
import { call, type Engine, removeContainer } from './engine.ts'
import { containerEnvironment } from './environment.ts'
import { programArguments, settingFlags } from './flags.ts'
import type { LoadedImage } from './images.ts'
import { countMemoryKills } from './limits.ts'
import { MemoryFiles } from './memory-files.ts'
import { clearScratch, type Mount, prepareMounts } from './mounts.ts'
import { PodmanSecrets } from './podman-secrets.ts'
import type { AppStorage } from './storage.ts'
import { type ContainerUser, findUser } from './user.ts'
import { VolumePins } from './volume-pins.ts'
import { workingDirFlags } from './working-dir.ts'

const KILLED_EXIT_CODE = '137'

export interface ContainerInit {
  readonly name: string
  /** The directory for this container's env file and scratch space. Only the daemon can enter it. */
  readonly directory: string
  readonly data: AppData
  /** True for the app's main container, the only one that may change the ownership of the app's data. */
  readonly isMain: boolean
  readonly storage: AppStorage
  /** The names of the app's containers that may be running. */
  readonly running: Set<string>
}

/** Manages one named container of an app, and the container's files on the host. */
export class Container {
  readonly name: string
  private readonly envFile: string
  private readonly secrets: PodmanSecrets
  private readonly scratch: string
  private readonly pins: VolumePins
  private readonly memory: MemoryFiles
  /** Serializes user lookups, because they all create a temporary container with the same name. */
  private readonly oneLookup = pLimit(1)
  private user: { readonly key: string; readonly ids: ContainerUser } | undefined
  private memoryKillsBefore = countMemoryKills()

  constructor(private readonly init: ContainerInit) {
    this.name = init.name
    this.envFile = join(init.directory, 'env')
    this.secrets = new PodmanSecrets(init.name, join(init.directory, 'podman-secrets'))
    this.scratch = join(init.directory, 'scratch')
    this.pins = new VolumePins(init.name)
    this.memory = new MemoryFiles(init.name)
  }

  /** Resolves the container's user to a uid and gid. Throws `refused` if the image has no such user. */
  userOf({ engine, name, layout }: LoadedImage, { user = layout.user }: RunSettings): Promise<ContainerUser> {
    const key = `${name}/${user}`
    return this.oneLookup(async () => {
      if (this.user?.key !== key) this.user = { key, ids: await findUser(engine, name, user, `${this.name}-lookup`) }
      return this.user.ids
    })
  }

  /** Prepares the host, and returns the engine's `run` command line. */
  async invocation(
    image: LoadedImage,
    instance: ProgramInstance,
    mounts: readonly Mount[],
    moreFlags: readonly string[],
  ): Promise<Invocation> {
    const { engine } = image
    const { run } = instance
    const { directory, data, isMain, storage, running } = this.init
    // Remove any leftover container, which keeps running if the engine's client crashes.
    await removeContainer(engine, this.name, run.stopTimeout)
    const environment = containerEnvironment(instance, engine.name)
    const user = await this.userOf(image, run)
    const access = accessFor(engine, user)
    await mkdir(directory, { recursive: true, mode: 0o700 })
    await writeIfChanged(this.envFile, environment.file)
    const realData = await (isMain ? data.takeOver(access) : data.share(access))
    await this.memory.clear()
    const prepared = await storage.prepare({ image, instance, user, mounts }, this.memory, isMain)
    const isAlone = running.add(this.name).size === 1
    const flags = [
      `--name=${this.name}`,
      ...settingFlags(image, instance, user),
      `--env-file=${this.envFile}`,
      ...environment.flags,
      ...(await this.secrets.provide(environment.stored)),
      ...(await workingDirFlags(image, run, mounts, `${this.name}-workdir`)),
      ...access.flags,
      ...(await prepareMounts(prepared, { data: realData, scratch: this.scratch, pins: this.pins, isAlone }, access)),
      ...moreFlags,
    ]
    this.memoryKillsBefore = countMemoryKills()
    // A daemon that has lost the run's record reads the port from the client's environment.
    const port = run.usesFleetPort && { FLEET_PORT: instance.env.FLEET_PORT! }
    const program = programArguments(image, run)
    return { command: [engine.name, 'run', ...flags, ...program], env: { ...environment.client, ...port } }
  }

  /**
   * Whether the exited container was OOM-killed. This works only if it had a memory limit: containers without one run
   * with --rm, and cannot be inspected after they exit.
   */
  async ranOutOfMemory(engine: Engine): Promise<boolean> {
    const format = '--format={{.State.OOMKilled}} {{.State.ExitCode}}'
    const state = await call(engine, ['container', 'inspect', format, this.name]).catch(() => '')
    const [wasKilled, code] = state.toString().trim().split(' ')
    if (wasKilled === 'true') return code !== '0'
    // Fall back to the kernel's OOM counter: podman 4 does not report the kill with some versions of conmon.
    return code === KILLED_EXIT_CODE && countMemoryKills() > this.memoryKillsBefore
  }

  /** Deletes the container's env file, secret files and scratch space. Call once it has been removed. */
  async deleteFiles(): Promise<void> {
    this.init.running.delete(this.name)
    await this.memory.clear()
    await rm(this.envFile, { force: true })
    await this.secrets.remove()
    await clearScratch(this.scratch)
  }

  releaseVolumes(): Promise<void> {
    return this.pins.release()
  }
}

/** Writes a file only if its content differs, so that a full disk does not prevent a restart. */
export async function writeIfChanged(path: string, content: string): Promise<void> {
  if ((await readFile(path, 'utf8').catch(() => undefined)) !== content) await writeFile(path, content, { mode: 0o600 })
}

// Memory and CPU limits, with cgroup v2.
import { existsSync } from 'node:fs'
import { access, constants, mkdir, readFile, rmdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { settings } from '../../../../protocol/index.ts'
import { pause, timeLimit } from '../../../base/time-limit.ts'
import { isRoot } from './accounts.ts'
import { AppGroup, CGROUPS, delegatedGroup, missingParent } from './cgroups.ts'
import { procFile, sendSignal } from './process-table.ts'

type Resources = settings.Resources

/** The child cgroup that holds the main process of NAME-programs.service. */
const IDLE_GROUP = 'idle'
const CPU_PERIOD_US = 100_000
const REMOVAL = { pollMs: 20, timeoutMs: 5_000 }

const controllersFor = ({ memory, cpus }: Resources = {}): string[] => [
  ...(memory === undefined ? [] : ['memory']),
  ...(cpus === undefined ? [] : ['cpu']),
]

const wordsIn = async (path: string): Promise<string[]> =>
  (await readFile(path, 'utf8').catch(() => '')).split(/\s+/).filter(word => word !== '')

/** The cgroup of one program or command. It outlives the daemon, and a restarted daemon finds it by name. */
export class LimitGroup {
  private readonly app: AppGroup

  /** `name` must be unique on the host, such as `app-shop`. */
  constructor(
    private readonly name: string,
    app: string,
    private readonly parent: string | undefined = delegatedGroup(),
  ) {
    this.app = new AppGroup(app, parent)
  }

  /** The existing cgroup, if any. It is inside the app's cgroup, unless it is older than that. */
  get path(): string | undefined {
    return [this.parent, this.app.path].flatMap(parent => (parent ? join(parent, this.name) : [])).find(existsSync)
  }

  /**
   * Explains why this host cannot enforce the limits, and how to fix that. Returns undefined if the limits can be
   * enforced or none is set.
   */
  async problem(resources: Resources | undefined): Promise<string | undefined> {
    const needed = controllersFor(resources)
    if (needed.length === 0) return undefined
    const { parent } = this
    if (!isRoot()) return 'fleetd is not running as root; to change that, see /usr/share/fleetd/set-mode'
    if (parent === undefined || !existsSync(parent)) return missingParent(parent)
    const available = await wordsIn(join(parent, 'cgroup.controllers'))
    const missing = needed.find(controller => !available.includes(controller))
    if (missing !== undefined)
      return `${basename(parent)} has no ${missing} controller; enable this cgroup controller on the kernel command line`
    return access(join(parent, 'cgroup.subtree_control'), constants.W_OK).then(
      () => undefined,
      () =>
        `fleetd has no permission to write to ${parent}; add that path to ReadWritePaths in fleetd's systemd unit, and restart fleetd`,
    )
  }

  /**
   * Recreates the cgroup, killing any processes left in it, and returns its path for `Launch.cgroup`. Returns undefined
   * if no limit is set or this host cannot enforce the limits.
   */
  async create(resources: Resources | undefined): Promise<string | undefined> {
    await this.remove()
    const { parent } = this
    const controllers = controllersFor(resources)
    if (parent === undefined || controllers.length === 0) return undefined
    if ((await this.problem(resources)) !== undefined) return undefined
    await enableControllers(parent, controllers)
    const app = this.app.existing()
    if (app !== undefined) await enableControllers(app, controllers)
    const path = join(app ?? parent, this.name)
    await mkdir(path)
    const { memory, cpus } = resources ?? {}
    if (cpus !== undefined)
      await writeFile(join(path, 'cpu.max'), `${Math.round(cpus * CPU_PERIOD_US)} ${CPU_PERIOD_US}`)
    if (memory !== undefined) await limitMemory(path, memory)
    return path
  }

  async contains(pid: number): Promise<boolean> {
    const { path } = this
    return path !== undefined && (await procFile(pid, 'cgroup')).includes(`${path.slice(CGROUPS.length)}\n`)
  }

  /** Whether the kernel has OOM-killed a process in this cgroup since `create`. */
  async ranOutOfMemory(): Promise<boolean> {
    const { path } = this
    const events = path === undefined ? [] : await wordsIn(join(path, 'memory.events'))
    return events.some((word, at) => word === 'oom_kill' && events[at + 1] !== '0')
  }

  /** Kills any processes left in the cgroup, then deletes the cgroup. Rejects if a process does not die. */
  async remove(): Promise<void> {
    const { path } = this
    if (path === undefined) return
    for (const limit = timeLimit(REMOVAL.timeoutMs); ; await pause(REMOVAL.pollMs, limit)) {
      for (const pid of await processesIn(path)) sendSignal(pid, 'SIGKILL')
      try {
        return await rmdir(path)
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EBUSY' || limit.aborted) throw error
      }
    }
  }
}

/**
 * Lists a cgroup's pids. Processes in other pid namespaces appear as pid 0 and are omitted, because signalling pid 0
 * would signal the daemon itself.
 */
const processesIn = async (group: string): Promise<number[]> =>
  (await wordsIn(join(group, 'cgroup.procs'))).map(Number).filter(pid => pid > 0)

async function enableControllers(parent: string, controllers: readonly string[]): Promise<void> {
  await mkdir(join(parent, IDLE_GROUP), { recursive: true })
  for (const pid of await processesIn(parent)) await writeFile(join(parent, IDLE_GROUP, 'cgroup.procs'), `${pid}`)
  await writeFile(join(parent, 'cgroup.subtree_control'), controllers.map(name => `+${name}`).join(' '))
}

async function limitMemory(group: string, bytes: number): Promise<void> {
  await writeFile(join(group, 'memory.max'), `${bytes}`)
  // Make an OOM kill end all processes in the cgroup, because the survivors might keep running in a broken state.
  await writeFile(join(group, 'memory.oom.group'), '1')
  // Disable swap, or the program would fill the swap space before the memory limit applied.
  if (existsSync(join(group, 'memory.swap.max'))) await writeFile(join(group, 'memory.swap.max'), '0')
}

// Memory and CPU limits, with cgroup v2.
//
// Program cgroups live under a second unit that is never restarted: NAME-programs.service, beside NAME.service. They
// cannot live under fleetd's own unit: the kernel allows no process in a cgroup that delegates controllers, so systemd
// could not restart the daemon there while a program is still running.
import { existsSync, readFileSync } from 'node:fs'
import { access, constants, mkdir, readFile, rmdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { settings } from '../../../../protocol/index.ts'
import { pause, timeLimit } from '../../../base/time-limit.ts'
import { isRoot } from './accounts.ts'
import { procFile, sendSignal } from './process-table.ts'

type Resources = settings.Resources

const CGROUPS = '/sys/fs/cgroup'
/** The child cgroup that holds the main process of NAME-programs.service. */
const IDLE_GROUP = 'idle'
const CPU_PERIOD_US = 100_000
const REMOVAL = { pollMs: 20, timeoutMs: 5_000 }

/** Returns the parent cgroup for this daemon's programs, or undefined if the daemon is not a systemd service. */
function delegatedGroup(): string | undefined {
  const unit = /^0::(\/.*)\.service$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1]
  return unit && join(CGROUPS, `${unit}-programs.service`)
}

const controllersFor = ({ memory, cpus }: Resources = {}): string[] => [
  ...(memory === undefined ? [] : ['memory']),
  ...(cpus === undefined ? [] : ['cpu']),
]

const wordsIn = async (path: string): Promise<string[]> =>
  (await readFile(path, 'utf8').catch(() => '')).split(/\s+/).filter(word => word !== '')

/** The cgroup of one program or command. It outlives the daemon, and a restarted daemon finds it by name. */
export class LimitGroup {
  /** `name` must be unique on the host, such as `app-shop`. */
  constructor(
    private readonly name: string,
    private readonly parent: string | undefined = existsSync(`${CGROUPS}/cgroup.controllers`)
      ? delegatedGroup()
      : undefined,
  ) {}

  private get path(): string | undefined {
    return this.parent && join(this.parent, this.name)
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
    if (parent === undefined) return 'resource limits need cgroup v2, and fleetd must run as a systemd service'
    const unit = basename(parent)
    if (!existsSync(parent)) return `${unit} is not running; install the current fleetd package, and restart fleetd`
    const available = await wordsIn(join(parent, 'cgroup.controllers'))
    const missing = needed.find(controller => !available.includes(controller))
    if (missing !== undefined)
      return `${unit} has no ${missing} controller; enable this cgroup controller on the kernel command line`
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
    const { parent, path } = this
    const controllers = controllersFor(resources)
    if (parent === undefined || path === undefined || controllers.length === 0) return undefined
    if ((await this.problem(resources)) !== undefined) return undefined
    await enableControllers(parent, controllers)
    await mkdir(path)
    const { memory, cpus } = resources ?? {}
    if (cpus !== undefined)
      await writeFile(join(path, 'cpu.max'), `${Math.round(cpus * CPU_PERIOD_US)} ${CPU_PERIOD_US}`)
    if (memory !== undefined) await limitMemory(path, memory)
    return path
  }

  async contains(pid: number): Promise<boolean> {
    return this.path !== undefined && (await procFile(pid, 'cgroup')).includes(`${this.path.slice(CGROUPS.length)}\n`)
  }

  /** Whether the kernel has OOM-killed a process in this cgroup since `create`. */
  async ranOutOfMemory(): Promise<boolean> {
    const events = this.path === undefined ? [] : await wordsIn(join(this.path, 'memory.events'))
    return events.some((word, at) => word === 'oom_kill' && events[at + 1] !== '0')
  }

  /** Kills any processes left in the cgroup, then deletes the cgroup. Rejects if a process does not die. */
  async remove(): Promise<void> {
    const { path } = this
    if (path === undefined || !existsSync(path)) return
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

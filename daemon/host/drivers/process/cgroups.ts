// Program cgroups live under a second unit that is never restarted: NAME-programs.service, beside NAME.service. They
// cannot live under fleetd's own unit: the kernel allows no process in a cgroup that delegates controllers, so systemd
// could not restart the daemon there while a program is still running.
import { existsSync, readFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { procFile } from './process-table.ts'

export const CGROUPS = '/sys/fs/cgroup'

/** Returns the parent cgroup for this daemon's programs. Undefined without cgroup v2, or outside a systemd service. */
export function delegatedGroup(): string | undefined {
  if (!existsSync(`${CGROUPS}/cgroup.controllers`)) return undefined
  const unit = /^0::(\/.*)\.service$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1]
  return unit && join(CGROUPS, `${unit}-programs.service`)
}

/** Explains why there is no parent cgroup, and how to fix that. */
export function missingParent(parent: string | undefined): string | undefined {
  if (parent === undefined) return 'that needs cgroup v2, and fleetd must run as a systemd service'
  if (existsSync(parent)) return undefined
  return `${basename(parent)} is not running; install the current fleetd package, and restart fleetd`
}

/**
 * The cgroup that holds every process of a restricted app, so that the firewall can tell the app's sockets from others.
 * It is never deleted, because a socket can outlive the process that created it.
 */
export class AppGroup {
  constructor(
    private readonly app: string,
    private readonly parent: string | undefined = delegatedGroup(),
  ) {}

  static problem = (): string | undefined => missingParent(delegatedGroup())

  /** Returns the restricted app that a process belongs to. */
  static async appOf(pid: number): Promise<string | undefined> {
    return /^0::.*-programs\.service\/restricted-([^/]+)\//m.exec(await procFile(pid, 'cgroup'))?.[1]
  }

  get path(): string | undefined {
    return this.parent && join(this.parent, `restricted-${this.app}`)
  }

  existing(): string | undefined {
    return this.path !== undefined && existsSync(this.path) ? this.path : undefined
  }

  /** Returns the child cgroup for processes that have no limits, or undefined if this host has no cgroups for programs. */
  async create(): Promise<string | undefined> {
    if (missingParent(this.parent) !== undefined) return undefined
    const unlimited = join(this.path!, 'unlimited')
    await mkdir(unlimited, { recursive: true })
    return unlimited
  }
}

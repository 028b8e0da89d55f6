import { type MeteredRun, type ProcessInfo, processInfo } from '../drivers/index.ts'
import { type CgroupAccounts, findCgroup, readText } from './cgroup.ts'
import { cpuSecondsBetween, residentBytes } from './process-accounts.ts'
import type { ProcessList } from './process-list.ts'

export interface RunReading {
  /** Since the reading before. */
  readonly cpuSeconds: number
  readonly memoryBytes: number
}

const DAEMON_START = Number(processInfo(process.pid)?.startTime)

/** What such a process has used before its first reading is left out, or it would look like a burst. */
const predatesDaemon = (info: ProcessInfo | undefined): boolean => Number(info?.startTime) < DAEMON_START

/** Measures one run of a program or container: by its cgroup if it has one of its own, and else by its processes. */
export class RunMeter {
  private located: readonly ProcessInfo[] = []
  private family: ReadonlyMap<number, ProcessInfo> = new Map()
  private cgroup: CgroupAccounts | undefined
  private cgroupSeconds: number | undefined
  private readonly isAdopted: boolean
  isLocated = false

  constructor(private readonly run: MeteredRun) {
    this.isAdopted = predatesDaemon(processInfo(run.pid))
  }

  /** A run that has had its time from a cgroup must not be counted again when that is deleted. */
  private get hasCgroup(): boolean {
    return this.cgroupSeconds !== undefined
  }

  has(pid: number): boolean {
    return this.family.has(pid)
  }

  async locate(): Promise<void> {
    const found = await this.run.locate()
    if (found === undefined) return
    const { pid, cgroup } = found
    this.located = [processInfo(pid) ?? []].flat()
    this.cgroup = findCgroup(cgroup, readText(`/proc/${pid}/cgroup`))
    this.isLocated = true
  }

  async findStrays(): Promise<void> {
    if (!this.hasCgroup) this.located = [...this.located.slice(0, 1), ...(await this.run.scan())]
  }

  async read(processes: ProcessList): Promise<RunReading> {
    if (!this.isLocated) return { cpuSeconds: 0, memoryBytes: 0 }
    const [total, memory] = [this.cgroup?.cpuSeconds(), this.cgroup?.memoryBytes()]
    const [before, earlier] = [this.family, this.cgroupSeconds ?? (this.isAdopted ? total : 0)]
    this.cgroupSeconds = total ?? this.cgroupSeconds
    if (!this.hasCgroup || memory === undefined)
      this.family = await processes.family([...this.located, ...before.values()])
    const adopted = [...this.family].filter(([, info]) => predatesDaemon(info))
    const cpuSeconds = this.hasCgroup
      ? this.cgroupSeconds! - earlier!
      : cpuSecondsBetween(new Map([...adopted, ...before]), this.family)
    return { cpuSeconds: Math.max(0, cpuSeconds), memoryBytes: memory ?? (await residentBytes(this.family.keys())) }
  }
}

import { type MeteredRun, type ProcessInfo, processInfo } from '../drivers/index.ts'
import { type CgroupAccounts, findCgroup, readText } from './cgroup.ts'
import { cpuSecondsBetween, residentBytes } from './process-accounts.ts'
import type { ProcessList } from './process-list.ts'

export interface RunReading {
  /** Since the reading before. */
  readonly cpuSeconds: number
  readonly memoryBytes: number
}

const startOf = (pid: number): number => Number(processInfo(pid)?.startTime)

/** Measures one run of a program or container: by its cgroup if it has one of its own, and else by its processes. */
export class RunMeter {
  private located: readonly ProcessInfo[] = []
  private family: ReadonlyMap<number, ProcessInfo> = new Map()
  private cgroup: CgroupAccounts | undefined
  private cgroupSeconds = 0
  /** What an adopted run has used before the daemon started is left out, or it would look like a burst. */
  private skipsReading: boolean
  isLocated = false

  constructor(private readonly run: MeteredRun) {
    this.skipsReading = startOf(run.pid) < startOf(process.pid)
  }

  /** A run that has had its time from a cgroup must not be counted again when that is deleted. */
  private get hasCgroup(): boolean {
    return this.cgroupSeconds > 0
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
    const before = this.family
    const hasCgroup = total !== undefined || this.hasCgroup
    if (!hasCgroup || memory === undefined) this.family = await processes.family([...this.located, ...before.values()])
    const used = hasCgroup ? Math.max(0, (total ?? 0) - this.cgroupSeconds) : cpuSecondsBetween(before, this.family)
    this.cgroupSeconds = total ?? this.cgroupSeconds
    const cpuSeconds = this.skipsReading ? 0 : used
    this.skipsReading = false
    return { cpuSeconds, memoryBytes: memory ?? (await residentBytes(this.family.keys())) }
  }
}

import { mapInTurns } from '../../base/turns.ts'
import { listProcesses, type ProcessInfo, processInfo } from '../drivers/index.ts'

/** Each entry is read again once in this many refreshes, in case its pid has been reused. */
const REREAD_EVERY = 16
/** The most processes that one search for orphans reads. The others wait for the next. */
const MAX_CHECKED = 64

/** The host's processes. A refresh reads only the new ones, so thousands of unrelated processes cost little. */
export class ProcessList {
  private entries = new Map<number, ProcessInfo>()
  private children = new Map<number, ProcessInfo[]>()
  private sessions = new Map<number, ProcessInfo[]>()
  private fresh: readonly number[] = []
  private refreshes = 0
  /** The processes that were new in an earlier refresh, and that `takeOrphans` has not checked. */
  private settled: number[] = []

  async refresh(): Promise<void> {
    const turn = this.refreshes++ % REREAD_EVERY
    const before = this.entries
    const read = (pid: number): ProcessInfo | undefined =>
      (pid % REREAD_EVERY === turn ? undefined : before.get(pid)) ?? processInfo(pid)
    const all = (await mapInTurns(listProcesses(), read)).filter(info => info !== undefined)
    this.entries = new Map(all.map(info => [info.pid, info]))
    this.children = Map.groupBy(all, ({ parent }) => parent)
    this.sessions = Map.groupBy(all, ({ session }) => session)
    this.settled = [...this.settled, ...this.fresh].filter(pid => this.entries.has(pid))
    this.fresh = all.flatMap(({ pid, session }) => (before.has(pid) || session === 0 ? [] : pid))
  }

  /** Returns, once each, processes that have lasted a while and lost their parent. */
  takeOrphans(): ProcessInfo[] {
    // An orphan goes to the nearest of its ancestors that takes orphans, and a program has the daemon's ancestors.
    const reapers = new Set([1])
    for (let pid = process.ppid; pid > 1 && !reapers.has(pid); pid = this.entries.get(pid)?.parent ?? 1)
      reapers.add(pid)
    return this.settled
      .splice(-MAX_CHECKED)
      .flatMap(pid => processInfo(pid) ?? [])
      .filter(({ parent }) => reapers.has(parent))
  }

  /**
   * Reads the `known` processes again, with their descendants and the others in their sessions, where an orphan stays.
   * A program and a container each start a session of their own.
   */
  async family(known: Iterable<ProcessInfo>): Promise<Map<number, ProcessInfo>> {
    const found = new Map<number, ProcessInfo>()
    const sessions = new Set([0])
    const queue = new Set(known)
    await mapInTurns(queue, ({ pid, startTime }) => {
      const info = found.has(pid) ? undefined : processInfo(pid)
      if (info?.startTime !== startTime) return
      found.set(pid, info)
      // An older process that is listed as a child was that of an earlier process with this pid.
      for (const child of this.children.get(pid) ?? [])
        if (Number(child.startTime) >= Number(startTime)) queue.add(child)
      if (!sessions.has(info.session)) for (const other of this.sessions.get(info.session) ?? []) queue.add(other)
      sessions.add(info.session)
    })
    return found
  }
}

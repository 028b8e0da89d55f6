import { mapInTurns } from '../../base/turns.ts'
import { listProcesses, type ProcessInfo, processInfo } from '../drivers/index.ts'

/** Each entry is read again once in this many refreshes, in case its pid has been reused. */
const REREAD_EVERY = 16

/** The host's processes. A refresh reads only the new ones, so thousands of unrelated processes cost little. */
export class ProcessList {
  private entries = new Map<number, ProcessInfo>()
  private children = new Map<number, ProcessInfo[]>()
  private sessions = new Map<number, ProcessInfo[]>()
  private fresh = new Set<number>()
  private refreshes = 0
  /** The processes that were new in the refresh before the last, and are still there. */
  settled: readonly ProcessInfo[] = []

  async refresh(): Promise<void> {
    const turn = this.refreshes++ % REREAD_EVERY
    const before = this.entries
    const read = (pid: number): ProcessInfo | undefined =>
      (pid % REREAD_EVERY === turn ? undefined : before.get(pid)) ?? processInfo(pid)
    const all = (await mapInTurns(listProcesses(), read)).filter(info => info !== undefined)
    this.entries = new Map(all.map(info => [info.pid, info]))
    this.children = Map.groupBy(all, ({ parent }) => parent)
    this.sessions = Map.groupBy(all, ({ session }) => session)
    this.settled = all.filter(({ pid }) => this.fresh.has(pid))
    this.fresh = new Set(before.size === 0 ? [] : all.map(({ pid }) => pid).filter(pid => !before.has(pid)))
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

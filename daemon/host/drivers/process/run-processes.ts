import { setImmediate as nextTurn } from 'node:timers/promises'
import { backoffMs } from '../../../../protocol/index.ts'
import type { ProcessIdentity } from '../../../base/state/index.ts'
import { pause, timeLimit } from '../../../base/time-limit.ts'
import { listProcesses, type ProcessInfo, processInfo, procFile, sendSignal } from './process-table.ts'
import { isMarked } from './run-markers.ts'
import { DEFAULT_STOP, inspectMember, nextRound, type StopMethod } from './stop-order.ts'

/** How often to check whether signalled processes have exited. The interval starts short, as most exit at once. */
const GONE_POLL_MS = { first: 5, last: 100 }
/** A scan yields to the event loop after this many processes. */
const SCAN_BATCH = 128
/** The maximum number of times that one scan lists /proc to catch newly forked processes. */
const MAX_LISTINGS = 4

/**
 * Matches the names of container engines' helper processes, as truncated by the kernel to 15 characters. A helper may
 * also serve other layers, so fleetd lets the engine stop the helpers and their containers.
 */
const ENGINE_HELPER =
  /^(conmon(rs)?|containerd-shim|aardvark-dns|slirp4netns|pasta(\.avx2)?|passt(\.avx2)?|fuse-overlayfs|rootlessport.*|podman pause)$/

export interface ProgramRun {
  /** The value of FLEET_RUN. */
  readonly name: string
  /** The directory of the layer that the program belongs to. */
  readonly directory: string
  /** The process that fleetd started. Undefined if its pid was never saved to disk. */
  readonly leader: ProcessIdentity | undefined
  /** True if the leader exited while fleetd was not running, so that its session id may have been reused. */
  readonly isOrphaned?: boolean
  readonly stopMethod?: StopMethod | undefined
}

/** Tracks all processes of one run of a program, even those that left its process group or lost their parent. */
export class RunProcesses {
  /** The processes found by the last scan. They still count as part of the run after their parent exits. */
  private known: readonly ProcessInfo[] = []
  private killAt = Number.POSITIVE_INFINITY
  /**
   * The ancestors of the program's first process, once known. Of the processes that predate the program, only these can
   * become the parent of its orphaned children.
   */
  private ancestors: ReadonlySet<number> | undefined

  constructor(private readonly run: ProgramRun) {}

  /**
   * Finds the run's live processes. Reads one small /proc file for every process on the host, and a few more files for
   * each process that started after the run did.
   */
  async scan(): Promise<readonly ProcessInfo[]> {
    const { all, marked, helpers } = await this.survey()
    const { leader, isOrphaned } = this.run
    const isPresent = ({ pid, startTime }: ProcessIdentity): boolean => all.get(pid)?.startTime === startTime
    const members = new Set([...marked, ...this.known.filter(isPresent).map(({ pid }) => pid)])
    const sessions = new Set<number>()
    if (leader !== undefined && (isPresent(leader) || (isOrphaned !== true && !all.has(leader.pid))))
      sessions.add(leader.pid)
    const candidates = [...all.values()].filter(info => this.mayBelong(info, all, helpers))
    const found = new Set<ProcessInfo>()
    for (let size = -1; size !== found.size;) {
      size = found.size
      for (const info of candidates) {
        const parent = all.get(info.parent)
        if (!members.has(info.pid) && !sessions.has(info.session) && !(parent && found.has(parent))) continue
        found.add(info)
        // Count the process's whole session as part of the run, unless another live process leads that session.
        if (info.session === info.pid || all.get(info.session)?.hasEnded !== false) sessions.add(info.session)
      }
    }
    this.known = [...found].filter(isRunning)
    return this.known
  }

  /**
   * Sends the stop signal, or SIGKILL if `kill` has been called. Resolves when no process is left or the AbortSignal
   * fires.
   */
  async end(signal: AbortSignal): Promise<void> {
    const { signal: stopSignal, mode } = this.run.stopMethod ?? DEFAULT_STOP
    const signalledGroups = new Set<number>()
    const beganAt = performance.now()
    /** How long it took to send the first signal, possibly seconds on a busy host. It is added to the grace period. */
    let delayMs: number | undefined
    const isKilling = (): boolean =>
      this.killAt <= beganAt || (delayMs !== undefined && performance.now() >= this.killAt + delayMs)
    // Rescan until nothing is left, because processes can fork while they are being stopped.
    while (!signal.aborted && (await this.scan()).length > 0) {
      let awaited = this.known
      if (!isKilling() && mode === 'all') this.signalAll(stopSignal, signalledGroups)
      else if (!isKilling()) awaited = await this.signalRound(stopSignal)
      delayMs ??= performance.now() - beganAt
      for (let polls = 0; !signal.aborted; polls++) {
        if (!awaited.some(isRunning)) break
        if (isKilling()) for (const { pid } of await this.scan()) sendSignal(pid, 'SIGKILL')
        await pause(backoffMs(GONE_POLL_MS, polls), signal)
      }
    }
  }

  /** Ends the grace period, so that `end` uses SIGKILL. */
  kill(): void {
    this.killAt = Math.min(this.killAt, performance.now())
  }

  /** Whether the leader exits without a signal within `waitMs`. */
  async exitsWithin(waitMs: number, signal: AbortSignal): Promise<boolean> {
    const { leader } = this.run
    const limit = timeLimit(waitMs, signal)
    while (leader !== undefined && isRunning(leader)) {
      if (limit.aborted) return false
      await pause(GONE_POLL_MS.first, limit)
    }
    return true
  }

  /** Sends the stop signal, then SIGKILL after `graceMs`. */
  async endWithin(graceMs: number, signal: AbortSignal): Promise<void> {
    const timer = setTimeout(() => this.kill(), graceMs)
    await this.end(signal).finally(() => clearTimeout(timer))
  }

  /** Sends the stop signal to the next level of the process tree. Returns the processes to wait for. */
  private async signalRound(stopSignal: StopMethod['signal']): Promise<readonly ProcessInfo[]> {
    const { leader } = this.run
    const members = await Promise.all(this.known.map(info => inspectMember(info, stopSignal)))
    const round = nextRound(members, leader !== undefined && isRunning(leader) ? leader.pid : undefined)
    if (round === undefined) this.killAt = 0
    for (const member of round?.signalled ?? []) if (isRunning(member)) sendSignal(member.pid, stopSignal)
    return round?.awaited ?? members
  }

  private signalAll(stopSignal: StopMethod['signal'], terminated: Set<number>): void {
    // Signal each process group only once: many servers drop their connections on a second SIGTERM, and a program's
    // cleanup commands must not be interrupted.
    const targets = this.known.filter(({ group }) => !terminated.has(group))
    const ownGroup = this.run.leader?.pid
    // Signal the program's own process group with one call, which also reaches a child that is being forked.
    if (targets.some(({ group }) => group === ownGroup)) sendSignal(-ownGroup!, stopSignal)
    for (const { pid, group } of targets) {
      terminated.add(group)
      if (group !== ownGroup) sendSignal(pid, stopSignal)
    }
  }

  private isOlder({ startTime }: ProcessIdentity): boolean {
    return Number(startTime) < Number(this.run.leader?.startTime ?? 0)
  }

  private mayBelong(info: ProcessInfo, all: ReadonlyMap<number, ProcessInfo>, helpers: ReadonlySet<number>): boolean {
    if (this.isOlder(info) || info.pid === process.pid || info.session === 0) return false
    if (info.group === this.run.leader?.pid) return true
    // Exclude a process whose Unix session began before the program started. A process cannot join an existing session,
    // so it is not the program's descendant, even if it has copied a marker such as FLEET_RUN.
    const sessionLeader = all.get(info.session)
    if (sessionLeader !== undefined && this.isOlder(sessionLeader)) return false
    let above: ProcessInfo | undefined = info
    for (let depth = 0; above !== undefined && depth < all.size; depth++, above = all.get(above.parent))
      if (helpers.has(above.pid)) return false
    return true
  }

  /**
   * Whether a process's parent is older than the supervised program and is not one of the program's ancestors. Such a
   * parent cannot have spawned or adopted any of the program's processes, so the child needs no further checks.
   */
  private isStrangersChild(info: ProcessInfo, all: ReadonlyMap<number, ProcessInfo>): boolean {
    const parent = all.get(info.parent)
    return parent !== undefined && this.isOlder(parent) && this.ancestors?.has(parent.pid) === false
  }

  private async survey(): Promise<{ all: Map<number, ProcessInfo>; marked: Set<number>; helpers: Set<number> }> {
    const all = new Map<number, ProcessInfo>()
    const [seen, marked, helpers] = [new Set<number>(), new Set<number>(), new Set<number>()]
    for (let listing = 0; listing < MAX_LISTINGS; listing++) {
      const pids = listProcesses().filter(pid => !seen.has(pid))
      if (pids.length === 0) break
      const young: ProcessInfo[] = []
      for (const pid of pids) {
        if (seen.add(pid).size % SCAN_BATCH === 0) await nextTurn()
        const info = processInfo(pid)
        if (info === undefined) continue
        all.set(pid, info)
        if (!this.isOlder(info) && !info.hasEnded && info.session !== 0) young.push(info)
      }
      this.ancestors ??= ancestorsOf(this.run.leader, all)
      const classify = async (info: ProcessInfo): Promise<void> => {
        if (info.group !== this.run.leader?.pid && (await isEngineHelper(info))) helpers.add(info.pid)
        else if (!this.isStrangersChild(info, all) && (await isMarked(info.pid, this.run))) marked.add(info.pid)
      }
      for (let at = 0; at < young.length; at += SCAN_BATCH)
        await Promise.all(young.slice(at, at + SCAN_BATCH).map(classify))
    }
    return { all, marked, helpers }
  }
}

/** Returns the pids of a process's ancestors, or undefined if it has exited or an ancestor is hidden. */
function ancestorsOf(
  child: ProcessIdentity | undefined,
  all: ReadonlyMap<number, ProcessInfo>,
): Set<number> | undefined {
  let info = child && all.get(child.pid)
  if (info?.startTime !== child?.startTime) return undefined
  const ancestors = new Set<number>()
  for (; info !== undefined && !ancestors.has(info.parent); info = all.get(info.parent)) {
    // Parent 0 means that the process entered this pid namespace from outside. Its orphans are reparented to pid 1.
    if (info.parent === 0) return ancestors.add(1)
    ancestors.add(info.parent)
  }
  return undefined
}

/**
 * Whether a process is alive and can be signalled. One that cannot be signalled, such as a command under sudo, counts
 * as gone, because waiting for it might never end.
 */
function isRunning({ pid, startTime }: ProcessIdentity): boolean {
  const info = processInfo(pid)
  return info?.startTime === startTime && !info.hasEnded && sendSignal(pid, 0)
}

/** Detects container engine helpers, including `catatonit -P`, which holds rootless podman's user namespace open. */
const isEngineHelper = async ({ pid, name }: ProcessInfo): Promise<boolean> =>
  ENGINE_HELPER.test(name) || (name === 'catatonit' && (await procFile(pid, 'cmdline')).includes('\0-P'))

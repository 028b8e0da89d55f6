// Ends an exclusive app when its lease runs out, even if the daemon has hung or died. A separate process, the guard,
// reads the deadline and what to kill from a file that the daemon keeps up to date.
import { closeSync, constants, existsSync, fsyncSync, openSync, readFileSync, rmSync, writeSync } from 'node:fs'
import { uptime } from 'node:os'
import { join } from 'node:path'
import { environmentWith } from '../../../base/environment.ts'
import { exclusively } from '../../../base/serial-queue.ts'
import { prepareSpawn } from '../../../base/spawn.ts'
import { type ProcessIdentity, syncDirectory } from '../../../base/state/index.ts'

const FILE = 'lease'
/** The file is overwritten in place, which needs no room on the disk. */
const FILE_BYTES = 4096
const MAX_PROCESSES = 100

/** Lists the processes that are named in `known` or have the app's variable, with their sessions and descendants. */
const FIND = `
  BEGIN { for (n = split(known, list, ","); n > 0; n--) { split(list[n], pair, ":"); born[pair[1]] = pair[2] } }
  /^\\/proc/ { split($0, path, "/"); app[path[3]] = 1; next }
  { pid = $1; sub(/^.*\\) /, ""); if ($1 == "Z" && $18 == 1) next; parent[pid] = $2; session[pid] = $4; start[pid] = $20 }
  END {
    for (pid in born) if (!(pid in start) || start[pid] == born[pid]) app[pid] = 1
    do { more = 0; for (pid in start) if (!(pid in app) && (parent[pid] in app || session[pid] in app)) more = app[pid] = 1 } while (more)
    for (pid in app) if (pid in start) print pid
  }`

/** Takes the file, the guard's number, the app's variable and FIND. A guard ends when a later one has taken over. */
const GUARD = `
  trap '' HUP INT PIPE
  while read -r first <"$1" && read -r again <"$1"; do
    [ "$first" = "$again" ] || continue
    file=$1 own=$2 variable=$3 find=$4
    set -- $first
    guard=$1 deadline=$2 known=$3 engine=$4; shift 4; containers=$*
    set -- "$file" "$own" "$variable" "$find"
    [ "$guard" -le "$own" ] || exit 0
    read -r up _ </proc/uptime
    left=$((deadline - \${up%.*}\${up#*.}))
    if [ "$guard" -lt "$own" ] || [ $left -ge 100 ]; then sleep 1; continue; fi
    if [ $left -gt 0 ]; then sleep 0.$((left / 10))$((left % 10)); continue; fi
    for signal in STOP KILL; do
      found=$({ grep -lsxzF -e "$variable" /proc/[0-9]*/environ; cat /proc/[0-9]*/stat; } | awk -v known="$known" "$find")
      [ -z "$found" ] || kill -$signal $found
    done
    for name in $containers; do timeout 10 $engine kill $name & done; wait
    [ $left -gt -6000 ] || [ -n "$found" ] || exit 0
    sleep 1
  done`

/** What the guard kills, besides the processes that have the app's FLEET_DATA. */
export interface FenceTargets {
  readonly processes: readonly ProcessIdentity[]
  readonly containers: { readonly engine: string; readonly names: readonly string[] } | undefined
}

/** Counts a suspend, as /proc/uptime does. */
export const sinceBootMs = (): number => uptime() * 1000

interface Limits {
  readonly stopAt: number
  readonly killAt: number
}

const CLOSED: Limits = { stopAt: 0, killAt: 0 }
const bootId = (): string => readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim()

export class Fence {
  /** Whether the app may run only under a lease. It outlasts the daemon. */
  isRequired: boolean
  limits = CLOSED
  private readonly path: string
  private guard: number | undefined
  private written: string | undefined

  constructor(
    private readonly directory: string,
    private readonly data: string,
    private readonly targets: () => Promise<FenceTargets>,
  ) {
    this.path = join(directory, FILE)
    this.isRequired = existsSync(this.path)
    const [boot, stopAt, killAt] =
      (this.isRequired && readFileSync(this.path, 'latin1').split('\n')[1]?.split(' ')) || []
    if (boot !== undefined && boot === bootId()) this.limits = { stopAt: Number(stopAt), killAt: Number(killAt) }
  }

  get allowsRun(): boolean {
    return !this.isRequired || sinceBootMs() < this.limits.stopAt
  }

  /** Lets the app run until `stopAt`, and has it killed at `killAt`. Call it often, to keep the targets current. */
  extend(limits: Limits): Promise<void> {
    return exclusively(this.path, () => this.store(limits))
  }

  /** Keeps the app from starting until `extend`. An earlier deadline for its end still holds. */
  close(): Promise<void> {
    return exclusively(this.path, () => this.store({ ...this.limits, stopAt: 0 }))
  }

  /** This also ends the guard. */
  lift(): void {
    rmSync(this.path, { force: true })
    this.isRequired = false
    this.limits = CLOSED
    this.guard = undefined
    this.written = undefined
  }

  private async store(limits: Limits): Promise<void> {
    if (!this.isRequired) {
      this.write('0 0 - -', true)
      await syncDirectory(this.directory)
    }
    const { processes, containers } = await this.targets()
    const known = processes.slice(0, MAX_PROCESSES).map(({ pid, startTime }) => `${pid}:${startTime}`)
    if (sinceBootMs() < limits.killAt) this.guard ??= await this.startGuard()
    const targets = [known.join() || '-', containers?.engine ?? '-', ...(containers?.names ?? [])]
    const forGuard = [this.guard ?? this.lastGuard(), Math.floor(limits.killAt / 10), ...targets].join(' ')
    this.write(`${forGuard}\n${bootId()} ${limits.stopAt} ${limits.killAt} `)
    this.limits = limits
    this.isRequired = true
  }

  private lastGuard(): number {
    return Number.parseInt(readFileSync(this.path, 'latin1'), 10) || 0
  }

  private async startGuard(): Promise<number> {
    const number = this.lastGuard() + 1
    const command = ['/bin/sh', '-c', GUARD, 'fleetd-lease', this.path, `${number}`, `FLEET_DATA=${this.data}`, FIND]
    const child = (await prepareSpawn({ command, env: environmentWith({}), cwd: '/' }))(['ignore', 'ignore', 'ignore'])
    await new Promise((resolve, reject) => child.once('spawn', resolve).once('error', reject))
    child.unref()
    child.once('exit', () => {
      if (this.guard === number) this.guard = undefined
    })
    return number
  }

  private write(line: string, isDurable = false): void {
    if (line === this.written) return
    const file = openSync(this.path, constants.O_WRONLY | constants.O_CREAT, 0o600)
    try {
      writeSync(file, `${line}\n`.padEnd(FILE_BYTES), 0)
      if (isDurable) fsyncSync(file)
    } finally {
      closeSync(file)
    }
    this.written = line
  }
}

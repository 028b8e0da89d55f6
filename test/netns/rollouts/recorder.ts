import { existsSync, readFileSync } from 'node:fs'
import { request } from 'node:http'
import type { LedgerView } from '../../../protocol/index.ts'
import { auditEntries } from '../../support/audit.ts'
import type { Daemon } from '../../support/daemons.ts'
import type { Happening, Sighting, Trace } from './checker.ts'

/** The interval between ledger reads, in milliseconds. */
const LOOK_EVERY = 150
/** The timeout of a ledger read, in milliseconds. Reads can hang if a daemon is frozen or has no quorum. */
const PATIENCE = 4_000
const EVENTS = ['permit-taken', 'permit-returned', 'disrupt-begin', 'disrupt-end'] as const

/** Builds a trace from the logs of a fleet's processes and from periodic ledger reads. */
export interface Recorder {
  /** Adds a daemon process to the trace. Must be called again each time the daemon restarts. */
  follow(daemon: Daemon): void
  /** Adds an event that the test itself caused, such as a write-off, to the trace. */
  note(happening: Happening): void
  /** Saves the audit log of a data directory that is about to be removed. */
  rescue(daemon: Daemon): void
  /** The image that a member's program last reported running. */
  running(name: string): string | undefined
  /** Excludes all earlier events from the trace. */
  begin(): void
  trace(k: number): Trace
  stop(): void
}

/** Starts recording a group. `programs` maps a member's name to the log file of its program. */
export function createRecorder(group: string, programs: (name: string) => string): Recorder {
  const daemons: Daemon[] = []
  const noted: Happening[] = []
  const rescued = new Map<string, Happening[]>()
  const sightings: Sighting[] = []
  let next = 0
  let since = 0
  const timer = setInterval(() => {
    const there = daemons.filter(({ process }) => process.exitCode === null && process.signalCode === null)
    const daemon = there[next++ % there.length]
    if (daemon !== undefined)
      look(daemon, group).then(
        seen => sightings.push(seen),
        () => undefined, // no quorum, or no daemon
      )
  }, LOOK_EVERY)

  const audits = (daemon: Daemon): Happening[] => [...(rescued.get(daemon.dir) ?? []), ...readAudit(daemon)]
  return {
    follow: daemon => void daemons.push(daemon),
    note: happening => void noted.push(happening),
    rescue: daemon => void rescued.set(daemon.dir, audits(daemon)),
    running(name) {
      const last = readProgram(name, programs(name)).at(-1)
      return last?.what === 'running' ? last.image : undefined
    },
    begin() {
      since = Date.now()
    },
    trace(k) {
      // Read each host's audit log and program log only once, because a restarted daemon uses the same files.
      const hosts = [...new Map(daemons.map(daemon => [daemon.name, daemon])).values()]
      const happenings = [
        ...noted,
        ...daemons.flatMap(readLog),
        ...hosts.flatMap(audits),
        ...hosts.flatMap(({ name }) => readProgram(name, programs(name))),
      ]
      return {
        k,
        happenings: happenings.filter(({ at }) => at >= since),
        sightings: sightings.filter(({ asked }) => asked >= since),
      }
    },
    stop: () => clearInterval(timer),
  }
}

function look({ name, socket }: Daemon, group: string): Promise<Sighting> {
  const asked = Date.now()
  return new Promise((done, fail) => {
    const path = `/v1/ledger/${group}`
    const call = request({ socketPath: socket, path, agent: false, signal: AbortSignal.timeout(PATIENCE) }, answer => {
      let body = ''
      answer.setEncoding('utf8').on('data', text => {
        body += text
      })
      answer.once('error', fail)
      answer.once('end', () => {
        const answered = Date.now()
        if (answer.statusCode !== 200) return fail(new Error(body))
        const value = JSON.parse(body) as LedgerView
        const { epoch, version, generation, nextToken } = value
        const permits = value.permits.map(({ token }) => token)
        // Omit node names from the comparison: the queried member adds them, so they may differ between reads.
        const content = JSON.stringify(value, (key, field) => (key === 'name' ? undefined : field))
        done({ by: name, asked, answered, epoch, version, generation, nextToken, permits, content })
      })
    })
    call.once('error', fail).end()
  })
}

/** The events in a daemon's log. */
function readLog(daemon: Daemon): Happening[] {
  const found: Happening[] = []
  for (const line of daemon.log().split('\n')) {
    const what = EVENTS.find(event => line.includes(`"event":"${event}"`))
    if (what === undefined) continue
    const { time, token } = JSON.parse(line) as { time: string; token: number }
    found.push({ node: daemon.name, at: Date.parse(time), what, token })
  }
  return found
}

function readAudit({ name, dir }: Daemon): Happening[] {
  return auditEntries(dir).flatMap(({ kind, at, detail }) => {
    if (kind !== 'activated' && kind !== 'rolled-back') return []
    const { token, generation, image = '' } = detail
    if (token === undefined || generation === undefined) return []
    return { node: name, at, what: 'activated', token: Number(token), generation: Number(generation), image }
  })
}

/** Parses a program's log, whose lines are `running MILLISECONDS IMAGE` or `stopped MILLISECONDS`. */
function readProgram(node: string, file: string): Happening[] {
  if (!existsSync(file)) return []
  return readFileSync(file, 'utf8')
    .split('\n')
    .flatMap(line => {
      const [what, at, image = ''] = line.split(' ')
      if (what === 'running') return { node, at: Number(at), what, image }
      return what === 'stopped' ? { node, at: Number(at), what } : []
    })
}

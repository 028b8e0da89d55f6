import { settings } from '../../../../protocol/index.ts'
import { type CommandEnd, type CommandRun, runCommand } from '../../../base/command.ts'
import type { Check } from '../checks/health.ts'
import type { Engine } from './engine.ts'
import { isOlderThan } from './find-engine.ts'
import { inspect } from './inspect.ts'
import type { LayoutImage } from './layout.ts'

/** Docker's HEALTHCHECK defaults, except for `startIntervalMs`, which is 5 s in Docker. */
const DEFAULTS = { intervalMs: 30_000, timeoutMs: 30_000, retries: 3, startIntervalMs: 1_000 }
/** The shortest HEALTHCHECK interval allowed, because each probe starts a process. */
const MIN_INTERVAL_MS = 100
const MAX_TIME_MS = 24 * 3_600_000
const MAX_SHOWN_CHARS = 120

const toMillis = (nanoseconds: number | null | undefined, otherwise: number): number =>
  nanoseconds != null && nanoseconds > 0 ? Math.min(MAX_TIME_MS, Math.ceil(nanoseconds / 1e6)) : otherwise

/** Converts the image's HEALTHCHECK, if any, to a check. */
export function imageChecks({ healthcheck, shell }: Pick<LayoutImage, 'healthcheck' | 'shell'>): Check[] {
  const command = settings.healthcheckCommand(healthcheck)
  if (healthcheck === undefined || command === undefined) return []
  const { Interval, Timeout, StartPeriod, StartInterval, Retries } = healthcheck
  const interval = Math.max(MIN_INTERVAL_MS, toMillis(Interval, DEFAULTS.intervalMs))
  const failures = Retries != null && Retries > 0 ? Retries : DEFAULTS.retries
  const startup = {
    // Ignore failures until Docker would give up, so that faster probing does not fail a container that Docker accepts.
    period: toMillis(StartPeriod, 0) + failures * interval,
    interval: Math.max(MIN_INTERVAL_MS, Math.min(interval, toMillis(StartInterval, DEFAULTS.startIntervalMs))),
  }
  const text = [command].flat().join(' ').replace(/\s+/g, ' ')
  return [
    {
      name: 'HEALTHCHECK',
      exec: text.length > MAX_SHOWN_CHARS ? `${text.slice(0, MAX_SHOWN_CHARS)}…` : text,
      argv: typeof command === 'string' ? [...shell, command] : command,
      interval,
      timeout: toMillis(Timeout, DEFAULTS.timeoutMs),
      failures,
      successes: 1,
      startup,
      keepsInterval: true,
    },
  ]
}

/** Through podman's socket, `healthcheck run` leaves no processes behind, as `exec` does. */
const runsHealthchecks = (engine: Engine): boolean => engine.isRemote === true && !isOlderThan(engine, '4.0')

/** Returns the flags that keep an engine from running the image's HEALTHCHECK, except for `runHealthcheck`. */
export function healthcheckFlags(engine: Engine, layout: LayoutImage): string[] {
  const [{ argv, timeout = 0 } = {}] = imageChecks(layout)
  if (argv === undefined || !runsHealthchecks(engine)) return ['--no-healthcheck']
  // Podman takes a list of one word for a shell command, and podman 4 cannot parse a list that starts with CMD.
  const command = argv.length === 1 ? `CMD ${argv[0]}` : JSON.stringify(argv)
  return [`--health-cmd=${command}`, '--health-interval=disable', `--health-timeout=${Math.ceil(timeout / 1000)}s`]
}

/** Has the engine run the HEALTHCHECK of a container without a shell. Returns undefined if the engine cannot. */
export async function runHealthcheck(engine: Engine, name: string, run: CommandRun): Promise<CommandEnd | undefined> {
  if (!runsHealthchecks(engine)) return undefined
  const ended = await runCommand({ ...run, command: [engine.name, 'healthcheck', 'run', name], onOutput() {} })
  if (ended.end !== 'exited') return ended
  if (ended.code !== 0 && ended.code !== 1) return undefined
  const result = (await inspect(engine, name, run.signal))?.State.Health?.Log?.at(-1)
  run.onOutput('stdout', Buffer.from(result?.Output ?? ''))
  return result && { ...ended, code: ended.code || result.ExitCode }
}

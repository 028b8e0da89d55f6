import { settings } from '../../../../protocol/index.ts'
import type { Check } from '../checks/health.ts'
import type { LayoutImage } from './layout.ts'

/** Docker's HEALTHCHECK defaults, except for `startIntervalMs`, which is 5 s in Docker. */
const DEFAULTS = { intervalMs: 30_000, timeoutMs: 30_000, retries: 3, startIntervalMs: 1_000 }
/** The shortest HEALTHCHECK interval allowed, because each probe starts a podman or docker process. */
const MIN_INTERVAL_MS = 100
const MAX_TIME_MS = 24 * 3_600_000
const MAX_SHOWN_CHARS = 120

const toMillis = (nanoseconds: number | null | undefined, otherwise: number): number =>
  nanoseconds != null && nanoseconds > 0 ? Math.min(MAX_TIME_MS, Math.ceil(nanoseconds / 1e6)) : otherwise

/**
 * Converts the image's HEALTHCHECK, if any, to a check. `exec` is the command prefix that runs a program inside the
 * container.
 */
export function imageChecks(
  { healthcheck, shell }: Pick<LayoutImage, 'healthcheck' | 'shell'>,
  exec: readonly string[],
): Check[] {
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
      argv: [...exec, ...(typeof command === 'string' ? [...shell, command] : command)],
      interval,
      timeout: toMillis(Timeout, DEFAULTS.timeoutMs),
      failures,
      successes: 1,
      startup,
      keepsInterval: true,
    },
  ]
}

import { Cron } from 'croner'
import { FleetError } from '../errors.ts'
import { type Millis, millis } from '../identity/ids.ts'
import { parseDuration } from '../input/duration.ts'
import type { MaintenanceWindow } from '../statements/rollout.ts'

/**
 * Parses `CRON/DURATION/ZONE`, such as `0 2 * * MON-FRI/3h/Europe/Berlin`. The zone defaults to UTC. The cron
 * expression and the zone may contain slashes too, so the last part that is a number with a unit is taken as the
 * duration. Throws `bad-input`.
 */
export function parseWindow(text: string): MaintenanceWindow {
  const parts = text.split('/')
  const at = parts.findLastIndex(part => (parseDuration(part) ?? 0) > 0)
  if (at < 1)
    throw new FleetError('bad-input', `window ${text}: expected CRON/DURATION/ZONE, such as 0 2 * * */3h/Europe/Berlin`)
  const window = {
    cron: parts.slice(0, at).join('/').trim(),
    duration: parseDuration(parts[at]!)!,
    zone: parts.length > at + 1 ? parts.slice(at + 1).join('/') : 'UTC',
  }
  assertWindow(window)
  return window
}

/** Parses a new plan's windows. Throws `bad-input` if all are past, since that rollout would block its layer. */
export function parseWindows(texts: readonly string[], now: Millis): MaintenanceWindow[] {
  const windows = texts.map(parseWindow)
  const state = windowsAt(windows, now)
  if (state.open || state.opens !== null) return windows
  throw new FleetError('bad-input', `window ${texts.join(', ')}: all of its times are past; change or remove it`)
}

/** Throws `bad-input` if the cron expression, zone or duration is invalid, or if the window never opens. */
export function assertWindow(window: MaintenanceWindow): void {
  const invalid = (why: string): FleetError =>
    new FleetError('bad-input', `window ${window.cron}/${window.duration / 60_000}m/${window.zone}: ${why}`)
  if (window.duration < 60_000 || window.duration > 31 * 86_400_000) throw invalid('expected a duration of 1m to 31d')
  try {
    new Intl.DateTimeFormat('en', { timeZone: window.zone })
  } catch {
    throw invalid(`there is no time zone ${window.zone}; expected an IANA name such as Europe/Berlin`)
  }
  try {
    if (opening(window, 0) === undefined) throw new Error('it never opens')
  } catch (error) {
    throw invalid((error as Error).message.replace(/^Cron\w+: /, ''))
  }
}

export type WindowState =
  | { readonly open: true; readonly closes: Millis | null }
  /** `opens` is null if no window will open, or this host cannot interpret the cron expression or zone. */
  | { readonly open: false; readonly opens: Millis | null }

/**
 * Whether any window is open at `now`. An empty list is always open.
 *
 * A window opens whenever its cron expression matches in its time zone. If daylight saving skips that time, the window
 * opens when the gap ends. If the time repeats, the window opens only the first time. The duration is elapsed time, so
 * a three-hour window lasts three hours even when the clocks change.
 *
 * Unlike a job, a window with several opening times per day gets no such adjustment: it does not open for a skipped
 * time, and opens twice for a repeated time. The ledger's reducers call this function through `stalled`, so every
 * fleetd version must give the same answer.
 */
export function windowsAt(windows: readonly MaintenanceWindow[], now: Millis): WindowState {
  if (windows.length === 0) return { open: true, closes: null }
  let opens: number | undefined
  let closes: number | undefined
  for (const window of windows) {
    try {
      // The window is open if it opened strictly after `now - duration`, and at or before `now`.
      const began = opening(window, now - window.duration)
      if (began !== undefined && began <= now) closes = Math.max(closes ?? 0, began + window.duration)
      else if (began !== undefined) opens = Math.min(opens ?? began, began)
    } catch {
      // The window was valid when signed, but this host may not know its time zone. To be safe, treat the window as
      // closed.
    }
  }
  if (closes !== undefined) return { open: true, closes: millis(closes) }
  return { open: false, opens: opens === undefined ? null : millis(opens) }
}

/** Returns the first time after `after` at which the window opens. */
function opening({ cron, zone }: MaintenanceWindow, after: number): number | undefined {
  return new Cron(cron, { timezone: zone, paused: true }).nextRun(new Date(after))?.getTime()
}

import { execFile } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'

/** Time limit for one systemd-notify call. */
const TIMEOUT_MS = 5_000
const RETRY_MS = 1_000
/**
 * The maximum number of attempts to report readiness. At TIMEOUT_MS each, the attempts together last longer than
 * systemd's default start timeout of 90 s.
 */
const MAX_ATTEMPTS = 20
const EXTEND = { everyMs: 5_000, byMs: 20_000 }

/**
 * Reports the daemon's state to systemd (sd_notify(3)) if NOTIFY_SOCKET is set. Logs failures instead of rejecting, and
 * resolves to false if a retry may help.
 * Node has no Unix datagram sockets, so this runs systemd-notify. Because the message then comes from a child process,
 * a unit that does not run as root needs `NotifyAccess=all`.
 */
export function notify(
  state: 'READY=1' | 'STOPPING=1' | 'RELOADING=1' | `EXTEND_TIMEOUT_USEC=${number}`,
  log: Logger,
): Promise<boolean> {
  if (process.env.NOTIFY_SOCKET === undefined) return Promise.resolve(true)
  return new Promise(done => {
    // Type=notify-reload needs the start time of the reload on CLOCK_MONOTONIC, which hrtime reads.
    const more = state === 'RELOADING=1' ? [`MONOTONIC_USEC=${process.hrtime.bigint() / 1_000n}`] : []
    execFile('systemd-notify', [state, ...more], { timeout: TIMEOUT_MS }, error => {
      if (error !== null) {
        const missing = error.code === 'ENOENT'
        log.warn(
          { err: missing ? undefined : error },
          missing
            ? `cannot send ${state} to systemd: NOTIFY_SOCKET is set, but the systemd-notify program was not found; install it, or use Type=exec in the unit`
            : `failed to send the ${state} notification to systemd`,
        )
      }
      done(error === null || error.code === 'ENOENT')
    })
  })
}

/** Retries sending READY=1, because systemd kills even a healthy daemon if it never reports readiness. */
export async function notifyReady(log: Logger): Promise<void> {
  for (let tries = 0; tries < MAX_ATTEMPTS; tries++) {
    if (await notify('READY=1', log)) return
    await sleep(RETRY_MS, undefined, { ref: false })
  }
}

/**
 * Keeps extending systemd's stop timeout until the process exits, so the caller must enforce its own time limit. A long
 * TimeoutStopSec is not used, because it would also delay killing a hung daemon.
 */
export function extendStopTimeout(log: Logger): void {
  const extend = (): void => void notify(`EXTEND_TIMEOUT_USEC=${EXTEND.byMs * 1_000}`, log)
  extend()
  setInterval(extend, EXTEND.everyMs).unref()
}

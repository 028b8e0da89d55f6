import { execFile } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'

/** How long systemd may take to hear of it, milliseconds. Nothing waits for that. */
const PATIENCE = 5_000
/** How soon it is told again. Milliseconds. */
const AGAIN = 1_000
/** With PATIENCE that is longer than systemd waits for anybody (DefaultTimeoutStartSec is 90 s). */
const TRIES = 20

/**
 * Tells systemd how the daemon stands (sd_notify(3)); does nothing where no service manager listens. Node has no datagram
 * socket for it, so the program that comes with systemd is asked. It speaks from a process of its own, so a unit that does not
 * run as root needs `NotifyAccess=all`. Resolves with false when it is worth another try; never rejects: a failure is a line in the log.
 */
export function notify(
  state: 'READY=1' | 'STOPPING=1' | 'RELOADING=1' | `EXTEND_TIMEOUT_USEC=${number}`,
  log: Logger,
): Promise<boolean> {
  if (process.env.NOTIFY_SOCKET === undefined) return Promise.resolve(true)
  return new Promise(done => {
    // Type=notify-reload wants to know when the reload began, on CLOCK_MONOTONIC, which is what hrtime reads.
    const more = state === 'RELOADING=1' ? [`MONOTONIC_USEC=${process.hrtime.bigint() / 1_000n}`] : []
    execFile('systemd-notify', [state, ...more], { timeout: PATIENCE }, error => {
      if (error !== null) {
        const missing = error.code === 'ENOENT'
        log.warn(
          { err: missing ? undefined : error },
          missing
            ? `NOTIFY_SOCKET is set, but there is no systemd-notify to tell systemd ${state}; install it, or use Type=exec in the unit`
            : `could not tell systemd ${state}`,
        )
      }
      done(error === null || error.code === 'ENOENT')
    })
  })
}

/** Tells systemd that the daemon is ready, again and again until it has heard: it ends one that it has not heard of, however well that is. */
export async function notifyReady(log: Logger): Promise<void> {
  for (let tries = 0; tries < TRIES; tries++) {
    if (await notify('READY=1', log)) return
    await sleep(AGAIN, undefined, { ref: false })
  }
}

// Waits for dpkg's lock, which unattended-upgrades holds for minutes on a host that has just booted.
import { span } from '../output/text.ts'

export const LOCK_TIMEOUT_S = 15 * 60
const REMINDER_MS = 30_000
const LOCKED = 'fleetctl-locked'
const LOCKED_LINE = new RegExp(`${LOCKED} (.{1,80})$`)

/**
 * Defines the shell function `dpkg_when_free SECONDS ARGUMENT...`, which retries dpkg while another process holds
 * dpkg's lock. While waiting, the function prints the lock holder to file descriptor 3 every second. If fleetctl has
 * disconnected, that write fails and ends the script. The lock error is recognized by its message, because dpkg exits
 * with 2 for every fatal error.
 */
export const DPKG_WHEN_FREE = `
dpkg_when_free() {
  limit=$1
  shift
  deadline=$(($(date +%s) + limit))
  while :; do
    errors=$(LC_ALL=C dpkg "$@" 2>&1 </dev/null >/dev/null 3>&-) && return
    case "$? $errors" in "2 "*"locked by another process"*) ;; *) printf '%s\\n' "$errors"; return 1 ;; esac
    pid=\${errors##*with pid }
    pid=\${pid%%[!0-9]*}
    holder="another process"
    [ -z "$pid" ] || holder="$(cat "/proc/$pid/comm" 2>/dev/null || echo process) (pid $pid)"
    if [ "$(date +%s)" -ge "$deadline" ]; then
      echo "$holder still holds dpkg's lock after $limit s; let it finish, and run this again"
      return 1
    fi
    echo "${LOCKED} $holder" >&3
    sleep 1
  done
}`

/** Returns a handler for the output of `dpkg_when_free` that reports the start of a wait, then periodic reminders. */
export function lockReporter(say: (text: string) => void, now: () => number = Date.now): (line: string) => void {
  let began: number | undefined
  let saidAt = Number.NEGATIVE_INFINITY
  return line => {
    const holder = LOCKED_LINE.exec(line)?.[1]
    if (holder === undefined || now() - saidAt < REMINDER_MS) return
    saidAt = now()
    const wait =
      began === undefined
        ? `waiting up to ${span(LOCK_TIMEOUT_S * 1000)}`
        : `still waiting after ${span(saidAt - began)}`
    began ??= saidAt
    say(`${holder} holds dpkg's lock; ${wait}`)
  }
}

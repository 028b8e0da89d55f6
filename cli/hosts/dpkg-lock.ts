// Waits for the locks of dpkg and apt, which unattended-upgrades holds for minutes on a host that has just booted.
import { span } from '../output/text.ts'

export const LOCK_TIMEOUT_S = 15 * 60
const REMINDER_MS = 30_000
const LOCKED = 'fleetctl-locked'
const LOCKED_LINE = new RegExp(`${LOCKED} (.{1,100})$`)

/**
 * Defines the shell function `when_free NAME COMMAND...`, which retries a command of dpkg or apt (`NAME`) while another
 * process holds its lock. It leaves the command's standard error in `$errors`. A lock that is still held
 * `$lock_timeout` seconds after the first call ends the script. While waiting, it prints the lock holder to file
 * descriptor 3 every second. If fleetctl has disconnected, that write fails and ends the script. The lock error is
 * recognized by its message, because both programs have one exit code for every fatal error.
 */
export const WHEN_FREE = `
when_free() {
  lock="$1's lock"
  shift
  deadline=\${deadline:-$(($(date +%s) + lock_timeout))}
  while :; do
    errors=$(export LC_ALL=C; "$@" 2>&1 </dev/null >/dev/null 3>&-) && return
    case $errors in
    *"locked by another process"*) pid=\${errors##*with pid } ;;
    *"Could not get lock"*) pid=\${errors##*held by process } ;;
    *) return 1 ;;
    esac
    pid=\${pid%%[!0-9]*}
    holder="another process"
    [ -z "$pid" ] || holder="$(cat "/proc/$pid/comm" 2>/dev/null || echo process) (pid $pid)"
    if [ "$(date +%s)" -ge "$deadline" ]; then
      echo "$holder still holds $lock after $lock_timeout s; let it finish, and run this again"
      exit 1
    fi
    echo "${LOCKED} $holder holds $lock" >&3 || exit 1
    sleep 1
  done
}`

/** Returns a handler for the output of `when_free` that reports the start of a wait, then periodic reminders. */
export function lockReporter(say: (text: string) => void, now: () => number = Date.now): (line: string) => void {
  let began: number | undefined
  let saidAt = Number.NEGATIVE_INFINITY
  return line => {
    const held = LOCKED_LINE.exec(line)?.[1]
    if (held === undefined || now() - saidAt < REMINDER_MS) return
    saidAt = now()
    const wait =
      began === undefined
        ? `waiting up to ${span(LOCK_TIMEOUT_S * 1000)}`
        : `still waiting after ${span(saidAt - began)}`
    began ??= saidAt
    say(`${held}; ${wait}`)
  }
}

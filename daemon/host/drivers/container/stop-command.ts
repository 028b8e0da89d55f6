// An engine sends the stop signal to a container's first process only. If that is a shell, as for `cd /app && server`,
// it neither obeys the signal nor passes it on. Its commands are then signalled from inside, as those of a program are
// (process/stop-order.ts). This is a script so that a task's runner can use it, and so that it ends without the daemon.

/**
 * Runs in the container, which may have no program but its shell. Exits with 3 unless the first process is a shell
 * without a trap for the signal `$1`. If `$2` is "stop", signals that shell's commands and waits until they have ended.
 */
const INSIDE = `
  signal=\${1#SIG} number=1
  until [ $number = "\${signal:=TERM}" ] || [ "$(kill -l $number)" = "$signal" ]; do
    [ $((number += 1)) -lt 32 ] || exit 3
  done
  [ $number != 9 ] || exit 3
  # Shells catch SIGINT even without a trap, so SIGTERM stands for it.
  bit=$((number == 2 ? 14 : number - 1))
  field() { while read -r key value rest; do [ "$key" != "$2:" ] || return 0; done <"/proc/$1/status"; return 1; }
  is_plain_shell() {
    for shell in /bin/sh /bin/ash /bin/bash /bin/dash /usr/local/bin/bash; do
      [ "/proc/$1/exe" -ef $shell ] || continue
      # BusyBox is also every other program. "read" joins the arguments.
      read -r words <"/proc/$1/cmdline"
      case \${words#/*bin/} in sh* | ash* | bash* | dash*) ;; *) return 1 ;; esac
      field "$1" SigCgt && [ $((0x\${value#????????} >> bit & 1)) = 0 ]
      return
    done
    return 1
  }
  commands_of() {
    for path in /proc/[0-9]*; do
      set -- "$1" "\${path#/proc/}"
      field "$2" PPid && [ "$value" = "$1" ] || continue
      echo "$2"
      ! is_plain_shell "$2" || commands_of "$2"
    done
  }
  is_plain_shell 1 || exit 3
  [ "$2" = stop ] || exit 0
  commands=$(commands_of 1)
  kill -$number $commands
  for pid in $commands; do
    while field "$pid" State && [ "$value" != Z ]; do sleep 0.1 || sleep 1; done
  done
  exit 0`

/** The shell is paused first, or it would go on to its next command. `timeout` exits with 124. */
const ON_HOST = `
  engine=$1 name=$2 grace=$3 script=$4
  inside() { timeout "$grace" "$engine" exec "$name" /bin/sh -c "$script" sh "$signal" "$1"; }
  {
    if signal=$("$engine" container inspect --format='{{.Config.StopSignal}}' "$name") && inside look &&
      "$engine" kill --signal=STOP "$name"; then
      inside stop
      case $? in 0 | 124) grace=0 ;; *) "$engine" kill --signal=CONT "$name" ;; esac
    fi
  } >/dev/null 2>&1
  exec "$engine" stop -t "$grace" "$name"`

/** Returns the command that gives a container its stop signal, and kills it after `graceMs`. */
export const stopCommandOf = (engine: string, name: string, graceMs: number): string[] =>
  graceMs === 0
    ? [engine, 'stop', '-t', '0', name]
    : ['/bin/sh', '-c', ON_HOST, 'sh', engine, name, String(Math.ceil(graceMs / 1000)), INSIDE]

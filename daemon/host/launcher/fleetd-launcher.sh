#!/bin/sh
# fleetd-launcher DIR PROGRAM [FLAGS...]
#
# Starts fleetd on a host with an `agent` layer, and rolls back a new fleetd that does not become healthy.
# Only the package updates this script, so it is kept small enough never to need a change.
#
#   DIR       the layer's directory, DATA_DIR/layers/NAME
#   PROGRAM   the packaged fleetd, used until the first image is installed and as the last fallback
#
# It shares the files in DIR/launch with fleetd's `agent` driver:
#
#   current   a link to the fleetd to start; if absent, PROGRAM
#   trial     exists until `current` has become healthy, when fleetd removes it. The first line is `SECONDS BACK`: the
#             time limit and the link's previous target, `-` for PROGRAM. Each start adds a line
#   refused   `TARGET REASON`: the last rollback
#   leaving   fleetd is leaving the fleet and stops its programs first, which may take longer than a normal stop
#
# When fleetd exits and no other version is to be started, the launcher exits with the same code and leaves the restart
# to the service manager. In a systemd unit, set KillMode=process and NotifyAccess=all.
set -u

# How often a fleetd on trial is started, including starts after a reboot.
tries=3
# Seconds between SIGTERM and SIGKILL. fleetd needs at most 15.
grace=20
# The same, when the service manager stops the unit. It kills only the launcher after 20 s, so a hung fleetd must be
# killed sooner, or it would keep the data directory locked.
last=18

[ $# -ge 2 ] || { echo 'usage: fleetd-launcher DIR PROGRAM [FLAGS...]' >&2; exit 2; }
dir=$1/launch
builtin=$2
shift 2
mkdir -p "$dir" || exit 1

child=
timer=
stopping=
expired=0
asked=0

say() { echo "fleetd-launcher: $*" >&2; }
tell() { [ -z "$child" ] || kill "-$1" "$child" 2>/dev/null; }
alarm() {
  # Sends SIGUSR1 to the launcher after $1 seconds. Killing the timer also kills its sleep.
  ( s=; trap '[ -z "$s" ] || kill "$s" 2>/dev/null; exit' TERM; sleep "$1" & s=$!; wait "$s"; kill -USR1 $$ 2>/dev/null ) &
  timer=$!
}
disarm() { [ -z "$timer" ] || kill "$timer" 2>/dev/null; timer=; }
# True while the fleetd that was started is still on trial.
unproved() { [ -n "$back" ] && [ -e "$dir/trial" ] && [ "$(target)" = "$now" ]; }
target() { readlink "$dir/current" || echo -; }

trap 'stopping=1; disarm; expired=0; asked=0; tell TERM; [ -z "$child" ] || alarm "$last"' TERM
trap 'stopping=1; disarm; expired=0; asked=0; tell INT' INT
trap 'tell HUP' HUP
trap 'expired=$((expired + 1))' USR1

go_back() { # BACK TARGET REASON
  say "rolling back from $2: $3"
  printf '%s %s\n' "$2" "$3" > "$dir/refused.new" && mv -f "$dir/refused.new" "$dir/refused"
  if [ "$1" = - ]; then
    rm -f "$dir/current"
  else
    rm -f "$dir/current.new"
    # The link is to a file, so this renames the link itself.
    ln -s "$1" "$dir/current.new" && mv -f "$dir/current.new" "$dir/current"
  fi
  sync
  # Last, so that a launcher that is killed before this repeats the rollback.
  rm -f "$dir/trial"
}

while :; do
  [ -z "$stopping" ] || exit 0
  now=$(target)
  back=
  if [ -e "$dir/trial" ]; then
    read -r seconds back < "$dir/trial"
    case $seconds in '' | *[!0-9]*) back=; esac
    if [ -z "$back" ] || [ "$back" = "$now" ]; then
      # The trial file is damaged, or the link was not switched yet.
      rm -f "$dir/trial"
      back=
    elif [ "$(wc -l < "$dir/trial")" -gt "$tries" ]; then
      go_back "$back" "$now" "it exited $tries times before becoming healthy"
      continue
    else
      echo started >> "$dir/trial"
      sync
    fi
  fi

  if [ "$now" = - ]; then program=$builtin; else program=$dir/current; fi
  expired=0
  rm -f "$dir/leaving"
  FLEET_LAUNCHER=${dir%/launch} FLEET_LAUNCHED=$now "$program" "$@" &
  child=$!
  if [ -n "$stopping" ]; then
    # The signal arrived before the child existed.
    tell TERM
    disarm
    alarm "$last"
  elif [ -n "$back" ]; then
    alarm "$seconds"
  fi

  asked=0
  while :; do
    wait "$child"
    status=$?
    if ! kill -0 "$child" 2>/dev/null; then
      # A signal interrupts `wait`, so the status may not be fleetd's. A second `wait` gives the real one, or 127 if
      # the first already did.
      wait "$child"
      late=$?
      [ "$late" = 127 ] || status=$late
      break
    fi
    if [ -n "$stopping" ]; then
      [ "$expired" = 0 ] || [ -e "$dir/leaving" ] || tell KILL
    elif [ "$expired" -gt "$asked" ] && { [ "$asked" -gt 0 ] || unproved; }; then
      if [ "$asked" = 0 ]; then tell TERM; alarm "$grace"; else tell KILL; fi
      asked=$expired
    fi
  done
  child=
  disarm

  [ -z "$stopping" ] || exit "$status"
  # fleetd switched the link before it exited: start the new target.
  [ "$(target)" = "$now" ] || continue
  # Even if the trial ended meanwhile: the service manager would not restart a fleetd that the launcher stopped cleanly.
  if [ "$asked" -gt 0 ]; then
    go_back "$back" "$now" "it did not become healthy within $seconds s"
  else
    unproved || exit "$status"
    say "$now exited ($status) before becoming healthy"
  fi
done

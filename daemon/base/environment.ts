// Variables meant for fleetd alone. A child that inherited them could report fleetd ready, feed its watchdog or read
// its secrets. MALLOC_* is set by the header of dist/fleetd.js to tune the daemon's own memory.
const DAEMON_ONLY =
  /^(FLEETD_.*|FLEETCTL_.*|NOTIFY_SOCKET|WATCHDOG_(PID|USEC)|LISTEN_(FDS|PID|FDNAMES)|JOURNAL_STREAM|FLEET_LAUNCHE[RD]|NODE_OPTIONS|NODE_CHANNEL_.*|MALLOC_.*)$/

/** The only variables that an isolated program inherits. */
const HARMLESS = /^(PATH|LANG|TZ)$/

/** Builds the environment of a program, hook or check: the variables inherited from the daemon, plus `added`. */
export function environmentWith(added: Readonly<Record<string, string>>, isolated = false): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) =>
    isolated ? HARMLESS.test(name) : !DAEMON_ONLY.test(name),
  )
  return { ...Object.fromEntries(inherited), ...added }
}

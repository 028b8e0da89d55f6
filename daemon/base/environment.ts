// What a service manager or an operator tells fleetd itself: a program that took these for its own would report fleetd
// ready, answer its watchdog, or learn its secrets. MALLOC_*: how the first line of dist/fleetd.js sets up its memory.
const OWN =
  /^(FLEETD_.*|FLEETCTL_.*|NOTIFY_SOCKET|WATCHDOG_(PID|USEC)|LISTEN_(FDS|PID|FDNAMES)|JOURNAL_STREAM|FLEET_LAUNCHE[RD]|NODE_OPTIONS|NODE_CHANNEL_.*|MALLOC_.*)$/

/** All that an isolated program inherits. */
const HARMLESS = /^(PATH|LANG|TZ)$/

/** The environment of a program, hook or check: what it inherits from the daemon, and `added`. */
export function environmentWith(added: Readonly<Record<string, string>>, isolated = false): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) => (isolated ? HARMLESS.test(name) : !OWN.test(name)))
  return { ...Object.fromEntries(inherited), ...added }
}

import { collect, cursor, oneOf, pair } from '../input/values.ts'
import type { Spec } from '../spec.ts'

export const EVENTS: readonly Spec[] = [
  {
    usage: 'event <name> [payload]',
    summary: 'Send a user event to the whole fleet',
    flags: [{ flags: '--coalesce', help: 'let handlers skip this event if another with the same name follows soon' }],
    example: `fleetctl event deploy v2
  tar -c conf | fleetctl event config -
    PAYLOAD is at most 64 KiB; "-" reads it from standard input`,
    load: async () => (await import('./index.ts')).event,
  },
  {
    usage: 'events',
    summary: 'List the user events that this node received, in delivery order',
    flags: [
      { flags: '--since <cursor>', help: 'only events after this cursor (default: all stored events)', parse: cursor },
      { flags: '--follow', help: 'keep printing new events' },
    ],
    example: `fleetctl events --since 120 --follow --format json
    each line has a cursor; resume from it with --since, and no event is missed or repeated`,
    load: async () => (await import('./index.ts')).events,
  },
  {
    usage: 'query <name> [payload]',
    summary: 'Send a query to many nodes, and print their acks and responses',
    flags: [
      { flags: '--node <node>', help: 'query only this node, by name or id (repeatable)', parse: collect },
      {
        flags: '--tag <key=regexp>',
        help: 'only nodes where this tag fully matches the RE2 regular expression (repeatable)',
        parse: pair,
      },
      { flags: '--group <group>', help: 'only this group (repeatable)', parse: collect },
      { flags: '--zone <zone>', help: 'only this zone (repeatable)', parse: collect },
      { flags: '--no-ack', help: 'do not request acknowledgements' },
    ],
    ownTimeout: true,
    example: `fleetctl query uptime --tag role=db --timeout 15s
    --timeout sets how long to wait for responses; the default depends on fleet size (3s for 9 nodes)`,
    load: async () => (await import('./index.ts')).query,
  },
  {
    usage: 'reachability',
    summary: 'Test that every live member responds',
    flags: [{ flags: '--verbose', help: 'show each answer' }],
    ownTimeout: true,
    example: `fleetctl reachability --verbose
    exits with 1 if a member does not respond`,
    load: async () => (await import('./index.ts')).reachability,
  },
  {
    usage: 'monitor',
    summary: "Stream this daemon's log, member events, user events and queries",
    flags: [
      {
        flags: '--log-level <level>',
        help: "trace, debug, info, warn or error (default: info), regardless of the daemon's own log level",
        parse: oneOf('trace', 'debug', 'info', 'warn', 'error'),
      },
    ],
    example: 'fleetctl monitor --log-level debug',
    load: async () => (await import('./index.ts')).monitor,
  },
]

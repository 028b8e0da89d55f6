import { collect, oneOf, pair } from '../input/values.ts'
import { forceLeave } from '../nodes/members.ts'
import type { Spec } from '../spec.ts'
import { monitor, query, reachability } from './events.ts'

export const QUERIES: readonly Spec[] = [
  {
    usage: 'query <name> [payload]',
    summary: 'Send a query to many nodes, and print their acks and responses',
    flags: [
      { flags: '--node <node>', help: 'only this node, by name or id (repeatable)', parse: collect },
      {
        flags: '--tag <key=regexp>',
        help: 'only nodes whose whole tag value matches, in RE2 syntax (repeatable)',
        parse: pair,
      },
      { flags: '--group <group>', help: 'only this group (repeatable)', parse: collect },
      { flags: '--zone <zone>', help: 'only this zone (repeatable)', parse: collect },
      { flags: '--no-ack', help: 'do not request acknowledgements' },
    ],
    ownTimeout: true,
    example: `fleetctl query uptime --tag role=db --timeout 15s
    --timeout is how long to wait for responses (default: grows with the fleet, 3s for 9 nodes)`,
    load: async () => query,
  },
  {
    usage: 'reachability',
    summary: 'Test that every live member responds; exits with 1 if one does not',
    flags: [{ flags: '--verbose', help: 'show each answer' }],
    ownTimeout: true,
    example: 'fleetctl reachability --verbose',
    load: async () => reachability,
  },
  {
    usage: 'force-leave <node>',
    summary: 'Mark a failed node as left',
    flags: [{ flags: '--prune', help: 'also remove it from the member list' }],
    example: `fleetctl force-leave gamma --prune
    needs no key and has no effect on a live node; for that, run "leave" on the node or use "revoke"`,
    load: async () => forceLeave,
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
    load: async () => monitor,
  },
]

import { event, events } from '../events/events.ts'
import { collect, cursor, duration, oneOf, pair, reason, someOf } from '../input/values.ts'
import { promises, report, services } from '../nodes/health.ts'
import { info, join, leave, members, rtt, tags, version } from '../nodes/members.ts'
import type { Flag, Spec } from '../spec.ts'

export const GROUP_FLAG: Flag = { flags: '--group <group>', help: "the group (default: this daemon's)" }

const CLASSES = oneOf('cloud', 'physical', 'intermittent')

export const FLEET: readonly Spec[] = [
  {
    usage: 'init',
    summary: 'Create a fleet with this daemon as its first member',
    example: `fleetctl init
    creates the operator key if there is none, and signs policy 1`,
    load: async () => (await import('../signing/index.ts')).init,
  },
  {
    usage: 'invite',
    summary: 'Print a token that lets a new host join',
    flags: [
      { flags: '--ttl <time>', help: 'how long the token is valid (default: 24h)', parse: duration },
      { flags: '--once', help: 'admit one host only' },
      { flags: '--class <class>', help: 'only for this class: cloud, physical or intermittent', parse: CLASSES },
      { flags: '--group <group>', help: 'only for this group' },
      { flags: '--zone <zone>', help: 'only for this zone' },
      { flags: '--tag <key=value>', help: 'give the new host this tag (repeatable)', parse: pair },
    ],
    example: `fleetctl invite --ttl 1h --group web
    then, on the new host: fleetd --join TOKEN`,
    load: async () => (await import('../signing/index.ts')).invite,
  },
  {
    usage: 'members',
    summary: 'List the members of the fleet, with their status and images',
    flags: [
      {
        flags: '--status <status>',
        help: 'only this status: alive, suspect, failed, left, away or overdue (repeatable)',
        parse: someOf('alive', 'suspect', 'failed', 'left', 'away', 'overdue'),
      },
      { flags: '--name <regexp>', help: 'only members whose whole name matches' },
      {
        flags: '--tag <key=regexp>',
        help: 'only members whose whole tag value matches (repeatable)',
        parse: pair,
      },
      { flags: '--group <group>', help: 'only this group' },
      { flags: '--zone <zone>', help: 'only this zone' },
      {
        flags: '--sort <order>',
        help: 'sort by name (default), or by rtt with the nearest first',
        parse: oneOf('name', 'rtt'),
      },
      { flags: '--watch', help: 'keep the list up to date' },
    ],
    example: `fleetctl members --group web --status failed
  fleetctl members --sort rtt
  fleetctl members --format json | jq -r '.members[].name'`,
    load: async () => members,
  },
  {
    usage: 'services [name]',
    summary: 'List service instances with their address, health and weight',
    example: `fleetctl services web
    an instance with weight 0 is about to stop and gets no new traffic`,
    load: async () => services,
  },
  {
    usage: 'promises [node]',
    summary: 'Show host promises and the share of the last 24 hours that each was kept (default: all nodes)',
    example: `fleetctl promises
    exits with 1 if one is broken; for the repairs that were tried, run: fleetctl why beta`,
    load: async () => promises,
  },
  {
    usage: 'report <promise>',
    summary: 'Report the state of a host promise that has a ttl',
    flags: [{ flags: '--problem <text>', help: 'mark the promise as broken until the next report without --problem' }],
    example: `backup.sh && fleetctl report backup || fleetctl report backup --problem "backup.sh failed"
    with "promises: { backup: { ttl: 25h } }" the promise breaks after 25 hours without a report`,
    load: async () => report,
  },
  {
    usage: 'rtt <a> [b]',
    summary: 'Show the round-trip time between two nodes (default for b: this node)',
    example: `fleetctl rtt alpha beta
    prints "alpha <-> beta: 0.6 ms (estimated)", or "(measured)" if this daemon measured it;
    a and b are names, ids or prefixes of either`,
    load: async () => rtt,
  },
  {
    usage: 'info',
    summary: "Show this daemon's id, fleet, addresses and labels",
    example: 'fleetctl info --format json | jq -r .id',
    load: async () => info,
  },
  {
    usage: 'doctor',
    summary: 'Check this host and its fleet for problems, and suggest fixes',
    example: `fleetctl doctor
    exits with 0 if there is no problem, 1 if there is one, and 8 if the daemon does not answer`,
    load: async () => (await import('../doctor/index.ts')).run,
  },
  {
    usage: 'version',
    summary: 'Print the versions of fleetctl and the daemon',
    example: 'fleetctl version',
    load: async () => version,
  },
  {
    usage: 'join <address|token...>',
    summary: 'Join a fleet with an invite token, or connect to members by address',
    example: `fleetctl join fleet1.hKRpbnZpdGU...
  fleetctl join 192.0.2.10:7946`,
    load: async () => join,
  },
  {
    usage: 'leave',
    summary: 'Leave the fleet gracefully, and stop this daemon and its programs',
    example: `fleetctl leave
    other members see this node as left, not failed; on the host itself, waits until everything has stopped`,
    load: async () => leave,
  },
  {
    usage: 'shutdown',
    summary: 'Drain this host, then stop its programs and this daemon, before a reboot',
    example: `fleetctl shutdown && reboot
    needs no key and takes no permit; the host stays a member, and serves again when fleetd starts`,
    load: async () => (await import('../nodes/shutdown.ts')).shutdown,
  },
  {
    usage: 'revoke <node>',
    summary: 'Remove a node from the fleet permanently',
    flags: [{ flags: '--reason <text>', help: 'the reason, visible to all members', parse: reason, required: true }],
    example: `fleetctl revoke gamma --reason "laptop was stolen"
    NODE is a name, an id or an id prefix; this cannot be undone, and the host can only join as a new node`,
    load: async () => (await import('../signing/index.ts')).revoke,
  },
  {
    usage: 'tags',
    summary: "Show or change this node's tags; changes survive restarts",
    flags: [
      { flags: '--set <key=value>', help: 'set a tag (repeatable)', parse: pair },
      { flags: '--delete <key>', help: 'remove a tag (repeatable)', parse: collect },
    ],
    example: 'fleetctl tags --set role=db --delete spare',
    load: async () => tags,
  },
  {
    usage: 'event <name> [payload]',
    summary: 'Send a user event to the whole fleet',
    flags: [{ flags: '--coalesce', help: 'let handlers skip this event if another with the same name follows soon' }],
    example: `fleetctl event deploy v2
  tar -c conf | fleetctl event config -
    PAYLOAD is at most 64 KiB; "-" reads it from standard input`,
    load: async () => event,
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
    load: async () => events,
  },
]

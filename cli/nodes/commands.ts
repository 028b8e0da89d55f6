import { collect, duration, oneOf, pair, reason, someOf } from '../input/values.ts'
import type { Flag, Group, Spec } from '../spec.ts'
import { promises, report, services } from './health.ts'
import { forceLeave, info, join, leave, members, rtt, shutdown, tags, version } from './members.ts'

export const REASON: Flag = {
  flags: '--reason <text>',
  help: 'the reason, visible to all members',
  parse: reason,
  required: true,
}
const GROUP: Flag = { flags: '--group <group>', help: "an unlisted node's group (default: this daemon's)" }
const DETACH: Flag = { flags: '--detach', help: 'do not wait for the operation to finish' }

export const NODE: Group = {
  name: 'node',
  summary: 'Drain, reinstall or write off a node',
  commands: [
    {
      usage: 'drain <node>',
      summary: 'Take a host out of service for maintenance until you undrain it',
      flags: [REASON, { flags: '--with-data', help: 'first move the apps that have data to other hosts' }, DETACH],
      example: `fleetctl node drain gamma --reason "new disk"
    stops traffic to gamma and runs its drain hooks; gamma counts as down until it is undrained,
    so the command is refused if the disruption budget allows no more hosts to be down`,
      load: async () => (await import('./index.ts')).drain,
    },
    {
      usage: 'undrain <node>',
      summary: 'Put a drained host back into service',
      flags: [{ flags: REASON.flags, help: 'a note for the audit log', parse: reason }, DETACH],
      example: `fleetctl node undrain gamma
    gamma counts as down until its layers are healthy, then catches up on the rollouts that it missed`,
      load: async () => (await import('./index.ts')).undrain,
    },
    {
      usage: 'replace <node>',
      summary: "Reinstall a host's images, within the disruption budget",
      flags: [REASON, DETACH],
      example: `fleetctl node replace gamma --reason "behaves differently from its peers"
    the same as fleetctl taint gamma, but waits until the reinstall is done`,
      load: async () => (await import('./index.ts')).replace,
    },
    {
      usage: 'consent <node>',
      summary: 'Allow a rollout to update a host in a protected group',
      flags: [
        { flags: '--ttl <time>', help: 'how long the consent is valid (default: 24h; at most 31d)', parse: duration },
        { flags: REASON.flags, help: 'a note for the audit log', parse: reason },
      ],
      example: `fleetctl node consent gamma --ttl 2h
    lets the current or next rollout update gamma; needed only in groups that the policy marks as protected`,
      load: async () => (await import('./index.ts')).consent,
    },
    {
      usage: 'write-off <node>',
      summary: 'Mark a node as permanently lost, so it stops blocking rollouts',
      flags: [{ ...REASON, help: 'the reason for declaring the node permanently lost' }, GROUP],
      example: `fleetctl node write-off gamma --reason "disk died"
    only for a node that is certainly down; if it returns, it gets no updates or traffic until it is readmitted`,
      load: async () => (await import('./index.ts')).writeOff,
    },
    {
      usage: 'readmit <node>',
      summary: 'Undo "node write-off" for a lost node that has come back',
      flags: [{ flags: REASON.flags, help: 'a note for the audit log', parse: reason }, GROUP],
      example: `fleetctl node readmit gamma
    gamma catches up with its group, and receives traffic again`,
      load: async () => (await import('./index.ts')).readmit,
    },
  ],
}

export const MEMBERS: readonly Spec[] = [
  {
    usage: 'members',
    summary: 'List the members of the fleet, with their status and health',
    flags: [
      {
        flags: '--status <status>',
        help: 'filter by status: alive, suspect, failed, left, away or overdue (repeatable)',
        parse: someOf('alive', 'suspect', 'failed', 'left', 'away', 'overdue'),
      },
      { flags: '--name <regexp>', help: 'only members whose whole name matches this regular expression' },
      {
        flags: '--tag <key=regexp>',
        help: 'only members whose whole tag value matches this regular expression (repeatable)',
        parse: pair,
      },
      { flags: '--group <group>', help: 'only this group' },
      { flags: '--zone <zone>', help: 'only this zone' },
      {
        flags: '--sort <order>',
        help: 'sort by name (default), or by rtt with the nearest first',
        parse: oneOf('name', 'rtt'),
      },
      { flags: '--watch', help: 'keep running, and update the list when members change' },
    ],
    example: `fleetctl members --group web --status failed
  fleetctl members --sort rtt
  fleetctl members --wide
    adds each member's class and round-trip time, and the version and state of each of its apps
  fleetctl members --format json | jq -r '.members[].name'`,
    load: async () => members,
  },
  {
    usage: 'services [name]',
    summary: 'List service instances with their address, health and weight',
    flags: [{ flags: '--group <group>', help: 'list only the instances in this group' }],
    example: `fleetctl services web
    an instance with weight 0 is about to stop and gets no new traffic`,
    load: async () => services,
  },
  {
    usage: 'promises [node]',
    summary: 'Show the status of promises (checks that each host runs)',
    example: `fleetctl promises
    the KEPT column shows how much of the last 24 hours the check was passing; exits with 1 if a promise is broken;
    to see the repair attempts on host beta, run: fleetctl why beta`,
    load: async () => promises,
  },
  {
    usage: 'report <promise>',
    summary: 'Report the result of a promise (host check) that has a ttl',
    flags: [{ flags: '--problem <text>', help: 'mark the check as failing until the next report without --problem' }],
    example: `backup.sh && fleetctl report backup || fleetctl report backup --problem "backup.sh failed"
    with "promises: { backup: { ttl: 25h } }" the check fails after 25 hours without a report`,
    load: async () => report,
  },
  {
    usage: 'rtt <a> [b]',
    summary: 'Show the round-trip time between two nodes',
    example: `fleetctl rtt alpha beta
    prints "alpha <-> beta: 0.6 ms (estimated)", or "(measured)" if this daemon measured it;
    a and b are names, ids or prefixes of either; b is this node by default`,
    load: async () => rtt,
  },
  {
    usage: 'info',
    summary: "Show this daemon's id, fleet, addresses and labels",
    example: 'fleetctl info --format json | jq -r .id',
    load: async () => info,
  },
  {
    usage: 'version',
    summary: 'Print the versions of fleetctl and the daemon',
    example: 'fleetctl version',
    load: async () => version,
  },
  {
    usage: 'join <address|token...>',
    summary: 'Join a fleet with an invite, or connect to members by address',
    example: `fleetctl join fleet1.hKRpbnZpdGU...
  fleetctl join 192.0.2.10:7946`,
    load: async () => join,
  },
  {
    usage: 'leave',
    summary: 'Move apps and data away, leave the fleet, and stop the daemon',
    flags: [{ flags: '--keep-data', help: 'move no data; its apps then wait for this host' }],
    example: `fleetctl leave
    other members see this node as left, not failed; if run locally, the command waits until everything has stopped`,
    load: async () => leave,
  },
  {
    usage: 'shutdown',
    summary: 'Drain this host and stop its programs and daemon before a reboot',
    example: `fleetctl shutdown && reboot
    needs no operator key and ignores the disruption budget; the host stays a member; starting fleetd ends this drain`,
    load: async () => shutdown,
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
    usage: 'force-leave <node>',
    summary: 'Mark a failed node as left',
    flags: [{ flags: '--prune', help: 'also remove the node from the member list' }],
    example: `fleetctl force-leave gamma --prune
    needs no operator key and has no effect on a live node; to remove a live node, run "leave" on it or use "revoke"`,
    load: async () => forceLeave,
  },
]

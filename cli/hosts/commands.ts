import { collect, countOrShare, duration, oneOf, pair, reason } from '../input/values.ts'
import type { Group, Spec } from '../spec.ts'

export const HOST: Group = {
  name: 'host',
  summary: 'Set up hosts over SSH',
  commands: [
    {
      usage: 'add <user@host...>',
      summary: 'Install fleetd on hosts and add them to the fleet, creating it if there is none',
      flags: [
        { flags: '--group <group>', help: 'their group (default: default)' },
        { flags: '--zone <zone>', help: 'their zone (default: default)' },
        { flags: '--name <name>', help: 'the node name, for a single host (default: its host name)' },
        { flags: '--tag <key=value>', help: 'set this tag on the added hosts (repeatable)', parse: pair },
        {
          flags: '--package <file>',
          help: "the Debian package or tarball to install; repeat for each kind of host (default: fleetd_*_ARCH.deb in ., ./packages or the fleetd source tree, or else this fleetctl's own files)",
          parse: collect,
        },
        {
          flags: '--engine <engine>',
          help: 'install podman or docker on the hosts that have neither, including existing members (default for new hosts: podman, or docker where the distribution has no podman)',
          parse: oneOf('podman', 'docker'),
        },
        { flags: '--no-engine', help: 'do not install a container engine' },
        {
          flags: '--no-resolver',
          help: "do not configure the hosts' DNS resolver; they then cannot resolve names under .fleet",
        },
        { flags: '--new-fleet <context>', help: 'create another fleet, and save it as a context with this name' },
      ],
      example: `fleetctl host add root@alpha root@beta admin@192.0.2.12:2222 --group web
    non-root users need passwordless sudo; hosts that are already members are left unchanged, except by --engine`,
      load: async () => (await import('./index.ts')).add,
    },
  ],
}

export const UPGRADE: Spec = {
  usage: 'upgrade [package]',
  summary: 'Upgrade fleetd host by host, while programs keep running',
  flags: [
    { flags: '--group <group>', help: 'only this group (default: every group, one after another)' },
    { flags: '--dry-run', help: 'show which hosts would be upgraded, and change nothing' },
    {
      flags: '--partial',
      help: 'skip hosts that cannot self-upgrade (no agent layer) or whose architecture differs from the package',
    },
    {
      flags: '--force',
      help: 'allow a downgrade, a version that failed before, or a different build of the installed version',
    },
    {
      flags: '--max-unavailable <n>',
      help: 'number or percentage of daemons that may restart at once (default: 1)',
      parse: countOrShare,
    },
    { flags: '--min-healthy <time>', help: 'how long each daemon must stay healthy (default: 10s)', parse: duration },
    {
      flags: '--deadline <time>',
      help: 'time limit for each daemon to start and then stay healthy for the --min-healthy period (default: 2m)',
      parse: duration,
    },
    { flags: '--reason <text>', help: 'a note for the history and the audit log', parse: reason },
    { flags: '--sign <file>', help: "save one group's signed plan for other operators to approve" },
  ],
  example: `fleetctl upgrade
    rolls out this fleetctl's version, or a given Debian package, tarball or directory; exits with 3 after a rollback`,
  load: async () => (await import('./upgrade/index.ts')).upgrade,
}

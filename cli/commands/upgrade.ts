import { countOrShare, duration, reason } from '../input/values.ts'
import type { Spec } from '../spec.ts'

export const UPGRADE: Spec = {
  usage: 'upgrade [package]',
  summary: 'Upgrade fleetd host by host, while programs keep running',
  flags: [
    { flags: '--group <group>', help: 'only this group (default: every group, one after another)' },
    { flags: '--dry-run', help: 'show which hosts would be upgraded, and change nothing' },
    { flags: '--partial', help: 'leave out the hosts that have no agent layer or another architecture' },
    { flags: '--force', help: 'roll out an older version, one that failed before, or a rebuild of the packaged one' },
    {
      flags: '--max-unavailable <n>',
      help: 'daemons that may restart at once, or a share (default: 1)',
      parse: countOrShare,
    },
    { flags: '--min-healthy <time>', help: 'how long each daemon must stay healthy (default: 10s)', parse: duration },
    { flags: '--deadline <time>', help: 'how long each daemon may take to get there (default: 2m)', parse: duration },
    { flags: '--reason <text>', help: 'a note for the history and the audit log', parse: reason },
    { flags: '--sign <file>', help: "save one group's signed plan for other operators to approve" },
  ],
  example: `fleetctl upgrade fleetd_0.2.1_amd64.deb
    takes a Debian package, a tarball or a directory (default: this fleetctl's own); exits with 3 after a rollback`,
  load: async () => (await import('../hosts/upgrade/index.ts')).upgrade,
}

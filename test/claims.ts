/**
 * The README's claims, in its own words, and the tests with real daemons that show each. CI runs all of these files.
 * Paths are relative to test/.
 */
export const CLAIMS: Readonly<Record<string, readonly string[]>> = {
  'deploys apps': ['docs/guides.long.ts'],
  'whole operating systems': ['process/machines/group.test.ts'],
  'pass releases to each other': ['process/images/holders.test.ts'],
  'restart a few hosts at a time': ['process/rollouts.test.ts'],
  'roll back a release that fails': ['docs/guides.long.ts', 'process/machines/bad-systems.long.ts'],
  'when nobody is watching': ['netns/unattended/cloud.long.ts'],
  'Hosts that were off catch up': ['process/convergence/hosts.test.ts'],
  'cloud machines': ['netns/unattended/cloud.long.ts'],
  'physical machines': ['process/machines/bad-systems.long.ts'],
  'sites without internet': ['netns/unattended/site.long.ts', 'netns/lan-only.test.ts'],
  'devices that are mostly offline': ['process/apps/devices.long.ts', 'process/apps/offline-devices.long.ts'],
  'a private address': ['netns/private-network/stacks.test.ts'],
  'a domain with HTTPS': ['netns/domains/acme.test.ts', 'process/deploy/ingress.long.ts'],
  'with no outage': ['process/deploy/start-first.test.ts'],
  'takes a Compose file as it is': ['netns/compose/shop.test.ts'],
  'from a bare host to HTTPS': ['packaging/compose-guide.long.ts'],
  "runs Serf's handlers and clients": ['docs/from-serf.long.ts', 'process/serf-program.test.ts'],
  "moves a failed host's replicas": ['process/placement/placement.long.ts'],
  'runs scheduled jobs': ['process/apps/jobs.test.ts'],
  'passes images from device to device': ['process/bundles.test.ts'],
  'snapshots on other hosts and offsite': ['process/data/databases.test.ts', 'docs/offsite.long.ts'],
  'moves with its data': ['process/data/moves.test.ts', 'docs/replace-fleet.long.ts'],
  'lacks the writes since its newest snapshot': ['process/data/failover.test.ts'],
  'behind NAT talk through a third': ['netns/nat.test.ts', 'netns/unattended/nat.long.ts'],
  'up to 128 apps and other layers': ['process/placement/layer-limit.long.ts'],
  'a killed daemon is detected': ['process/serf-program.test.ts'],
  'An update of libssl': ['process/images/patches.test.ts'],
}

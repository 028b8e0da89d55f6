export interface Heading {
  readonly heading: string
  /** Top-level commands and command groups, in the order in which they are listed. */
  readonly names: readonly string[]
}

const under = (heading: string, names: string): Heading => ({ heading, names: names.split(' ') })

/** The sections of `fleetctl --help`. Each command or command group is in exactly one. A section lists at most 15. */
export const HEADINGS: readonly Heading[] = [
  under('Everyday commands', 'deploy status ps top logs rollback secret data members doctor ui'),
  under('Apps and rollouts', 'restart stop start scale move run exec jobs services undeploy rollout image ledger'),
  under('Hosts and membership', 'host init invite invites join info tags node upgrade shutdown leave force-leave'),
  under('Drift and repair', 'divergence drift why hotfix taint evidence promises report'),
  under('Keys and trust', 'key policy revoke audit'),
  under('Alerts, events and network', 'alerts notify event events query monitor reachability rtt'),
  under('fleetctl itself', 'context completion version'),
]

import type { MissingImage } from '../../protocol/api/explanation.ts'
import type {
  AppProblem,
  CheckupResult,
  Divergence,
  DomainView,
  GroupVoters,
  HostOnNetwork,
  HostPromiseView,
  HostSharedUser,
  Info,
  InviteView,
  LedgerView,
  MemberView,
  NotifyTargetView,
  RolloutStatusView,
} from '../../protocol/api/index.ts'
import type { Alert, Policy } from '../../protocol/index.ts'

/** The input of all checks, as fetched from the daemon. */
export interface Facts {
  /** fleetctl's own version. */
  readonly fleetctl: string
  readonly info: Info
  /** The daemon's own measurements of its host and its connectivity. */
  readonly checkup: CheckupResult
  /** This list and the following ones are empty if the daemon belongs to no fleet. */
  readonly members: readonly MemberView[]
  readonly rollouts: readonly RolloutStatusView[]
  readonly ledgers: readonly LedgerFact[]
  /** The fleet's policy. Absent if it could not be read. */
  readonly policy?: Policy | undefined
  /** The voters' status in each group. If the query failed, `votersError` has the reason instead. */
  readonly voters?: readonly GroupVoters[]
  readonly votersError?: string
  /** The entries of `voters` that lack a quorum only because a rollout is rebooting the missing voters. */
  readonly rebooting?: readonly GroupVoters[]
  readonly promises: readonly HostPromiseView[]
  /** The apps that should be running a release. Empty if the daemon is too old to report them. */
  readonly releases: readonly ReleaseFact[]
  /** What hosts have kept of the apps that failed over from them. */
  readonly keptData?: readonly { readonly app: string; readonly name: string; readonly path: string }[]
  /** Images that hosts are trying to download, but that no live member has in full. */
  readonly fetches?: readonly MissingImage[]
  /** The fleet's invites. If they could not be read, `invitesError` has the reason instead. */
  readonly invites?: readonly InviteView[]
  readonly invitesError?: string
  /**
   * Apps that share an OS user unsafely. If the check failed, `sharedUsersError` has the reason instead. Both are
   * absent with an older daemon.
   */
  readonly sharedUsers?: readonly HostSharedUser[]
  readonly sharedUsersError?: string
  /** What the hosts on the private network report, or why they could not be asked. Absent with an older daemon. */
  readonly privateNetwork?: { readonly hosts: readonly HostOnNetwork[] } | { readonly error: string } | undefined
  /** The open alerts and where they are sent, or why they could not be read. Absent with an older daemon. */
  readonly alerts?:
    | { readonly open: readonly Alert[]; readonly targets: readonly NotifyTargetView[] }
    | { readonly error: string }
    | undefined
  /** Why `releases` could not be read. */
  readonly releasesError?: string
  /**
   * Each member's running images compared with its target images, or the error if the comparison could not be fetched.
   */
  readonly targets?: Divergence | { readonly error: string }
}

/** What `doctor` knows about an app that was deployed as a release. */
export interface ReleaseFact {
  readonly app: string
  readonly group: string
  /**
   * `leftRunning` describes hosts that still run the app although it no longer selects them. `missingReplicas`
   * describes a shortage of replicas. Each is set only if the problem exists.
   */
  readonly leftRunning?: string | undefined
  readonly missingReplicas?: string | undefined
  /** Says that the app waits for a host with its data, or stays on one against its placement. */
  readonly dataProblem?: string | undefined
  /** A description of the problem if, on one of this app's hosts, the apps declare more memory than the host has. */
  readonly overcommitted?: string | undefined
  readonly problems?: readonly AppProblem[] | undefined
  readonly domains?: readonly DomainView[] | undefined
  /** The problem of each host on which the app is healthy, but one of its services is not. */
  readonly failingServices?: readonly string[] | undefined
  /** Names the hosts on which another app has a port that this app needs. */
  readonly portConflicts?: string | undefined
  readonly isContainer: boolean
  readonly runsOn: readonly MemberView['id'][]
  /** Hosts that should run the app but cannot, each with its reason. */
  readonly refusals: readonly { readonly name: string; readonly reason: string }[]
}

/** A group's ledger as read from a quorum, or the error from reading it. */
export type LedgerFact =
  | { readonly group: string; readonly ledger: LedgerView }
  | { readonly group: string; readonly ledger: null; readonly error: string }

/** A problem and its fix. The field names are part of the JSON output. */
export interface Finding {
  /**
   * `problem`: something is broken, or will fail when needed. `warning`: nothing is broken, but attention is needed.
   */
  readonly severity: 'problem' | 'warning'
  /** What is wrong and why, in one sentence. */
  readonly what: string
  /** How to fix the problem. */
  readonly mend: string
  /** The name of the host on which to execute `run`. If unset, `diagnose` fills in the daemon's host. */
  readonly on?: string
  /** The suggested command. */
  readonly run: string
}

export interface Check {
  readonly name: string
  /** Set if the check contacts other hosts. An offline device skips such checks. */
  readonly needsNetwork?: true
  /** Returns no findings if the check passes. */
  readonly inspect: (facts: Facts) => readonly Finding[]
  /** Describes temporary conditions that should resolve without an operator. */
  readonly pending?: (facts: Facts) => readonly string[]
  /** The summary to print if the check has no findings. */
  readonly good: (facts: Facts) => string | Skipped
}

/** Says why a check could not run, or not in full. It has no findings, but has not passed either. */
export interface Skipped {
  readonly skipped: string
}

export const OFFLINE: Skipped = { skipped: 'not checked while offline' }

/** Returns the voter report that marks this host as an offline device, if there is one. */
export const offlineReport = ({ voters }: Facts): GroupVoters | undefined => voters?.find(({ offline }) => offline)

/** Lists the first `most` names, and counts the rest. */
export function names(all: readonly string[], most = 5): string {
  const rest = all.length - most
  return rest > 0 ? `${all.slice(0, most).join(', ')} and ${rest} more` : all.join(', ')
}

export const unreadableIn = (groups: readonly string[]): Skipped => ({
  skipped: `not checked in group ${names(groups)}, because its ledger cannot be read`,
})

export const isAre = (count: number): 'is' | 'are' => (count === 1 ? 'is' : 'are')

/** The warning of a check whose request to the daemon failed. */
export const checkFailed = (what: string): Finding => ({
  severity: 'warning',
  what,
  mend: 'Fix the other reported problems, then try again with a longer timeout.',
  run: 'fleetctl doctor --timeout 1m',
})

import type { Alert, AlertKind, Digest, HostTrouble, Millis, NodeId, RunSettings } from '../../../protocol/index.ts'
import type { LedgerValue, PlanLookup } from '../../ledger/state/value.ts'
import type { ListedMember } from '../../members.ts'
import type { HostLabels } from '../../placement/match.ts'

export interface WatchedMember extends ListedMember {
  readonly epoch: number
  readonly services: readonly { readonly name: string; readonly health: string }[]
  readonly troubles?: readonly HostTrouble[] | undefined
}

export type WatchedSettings = { readonly [K in 'jobs' | 'services']?: RunSettings[K] | undefined }

/** What a reporter knows of one group. */
export interface GroupFacts {
  readonly group: string
  /** Without those that have left. */
  readonly members: readonly WatchedMember[]
  /** `unreadable`: this node has tried for a while, and has never had an answer. */
  readonly ledger: LedgerValue | 'unreadable' | undefined
  readonly plans: PlanLookup
  /** `steady` is for the times in the member list, and `wall` for those in the ledger. */
  readonly now: { readonly steady: Millis; readonly wall: Millis }
  /** Looks in the whole fleet. */
  find(node: NodeId): WatchedMember | undefined
  labelsOf(member: ListedMember): HostLabels
  /** Undefined while the image's manifest is not known. */
  settingsOf(image: Digest): WatchedSettings | undefined
}

/** Something that is wrong now, which becomes an alert if it lasts. */
export interface Trouble extends Omit<Alert, 'id' | 'kind' | 'hosts' | 'since' | 'fromMinority' | 'output'> {
  readonly key: string
  readonly kind: AlertKind
  readonly hosts: readonly string[]
  /** `uncertain` neither opens an alert nor ends one. */
  readonly state: 'present' | 'uncertain' | 'over'
  /** Set for an event, such as a rollback. It is announced at once, a single time, and even if it is over already. */
  readonly isEvent?: boolean
  /** Says how it ended, if it is over. */
  readonly resolution?: string
  /** Where to ask for the cause and the app's output. */
  readonly evidence?:
    | { readonly type: 'program' | 'update' | 'snapshot'; readonly node: NodeId }
    | { readonly type: 'job'; readonly node: NodeId; readonly job: string; readonly since: Millis }
    | undefined
}

const MAX_NAMED = 5

export const namesOf = (members: readonly { readonly name: string }[]): string[] =>
  members.map(({ name }) => name).sort()

export const listOf = (names: readonly string[], most: number = MAX_NAMED): string =>
  names.length <= most ? names.join(', ') : `${names.slice(0, most).join(', ')} and ${names.length - most} more`

/** A member's name, or the end of its id if it is no longer listed. */
export const nameIn = ({ find }: Pick<GroupFacts, 'find'>, node: NodeId): string => find(node)?.name ?? node.slice(-8)

import type { MemberView } from '../../../membership/index.ts'
import {
  type DocumentKind,
  encodeDocument,
  FleetError,
  LIMITS,
  type NodeId,
  type Random,
} from '../../../protocol/index.ts'
import type { Down } from '../../../rollout/index.ts'
import type { Members } from './members.ts'

/** The members of the fleet, as far as this node knows them: nobody before it has entered one. */
export interface Roster {
  /** Undefined while the daemon belongs to no fleet. */
  members(): Members | undefined
  /** This daemon belongs to a fleet from now on; undefined: it could not take part after all. */
  entered(members: Members | undefined): void
  all(): readonly MemberView[]
  find(node: NodeId): MemberView | undefined
  knows(node: NodeId): boolean
  /** Neighbours that are alive, in random order. */
  alivePeers(): NodeId[]
  /** Whether this member was launched in the place of one that is still there: nobody relies on it yet, and it may be ended again. */
  isSpare(member: MemberView): boolean
  /** Members of this group that were not expected to be away and are: they count against its budget, whether a plan names them or not. */
  down(group: string): readonly Down[]
  /**
   * Those who count when a host is to restart or to be drained: who is there and fails its checks counts too, or a bad update of the system would take one
   * host after another. It does not when a new image is due, which may mend it.
   */
  outOfService(group: string, asker: NodeId): readonly Down[]
  /** Passes a document on to all members, and to this node's disk. Throws `unclaimed`. */
  spread(kind: DocumentKind, statement: Uint8Array): Promise<void>
}

export function createRoster(random: Random): Roster {
  let members: Members | undefined
  const roster: Roster = {
    members: () => members,
    entered(entered) {
      members = entered
    },
    all: () => members?.members() ?? [],
    find: node => members?.find(node),
    knows: node => members?.knows(node) ?? false,
    alivePeers: () => random.shuffle((members?.links() ?? []).filter(node => roster.find(node)?.status === 'alive')),
    isSpare({ replaces }) {
      const status = replaces === null ? undefined : roster.find(replaces.node)?.status
      return status === 'alive' || status === 'suspect'
    },
    down: group =>
      roster
        .all()
        .filter(member => member.group === group && member.status === 'failed' && !roster.isSpare(member))
        .slice(0, LIMITS.roster)
        .map(({ id, zone }) => ({ node: id, zone })),
    outOfService(group, asker) {
      const isIll = ({ health, status }: MemberView): boolean =>
        health === 'failing' && (status === 'alive' || status === 'suspect')
      const self = roster.find(asker)
      // One that is ill itself takes nobody out of service by going.
      if (self !== undefined && isIll(self)) return roster.down(group)
      const ill = roster.all().filter(member => member.group === group && isIll(member) && !roster.isSpare(member))
      return [...roster.down(group), ...ill.map(({ id, zone }) => ({ node: id, zone }))].slice(0, LIMITS.roster)
    },
    async spread(kind, statement) {
      if (members === undefined) throw new FleetError('unclaimed', 'this daemon belongs to no fleet yet')
      await members.addDocument(encodeDocument(kind, statement))
    },
  }
  return roster
}

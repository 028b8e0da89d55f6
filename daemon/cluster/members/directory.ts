import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  type DocumentKind,
  encodeDocument,
  FleetError,
  LIMITS,
  type NodeId,
  type Random,
} from '../../../protocol/index.ts'
import type { UnavailableMember } from '../../../rollout/index.ts'
import type { Members } from './members.ts'

/** The fleet's members as this node knows them. Empty until the daemon has joined a fleet. */
export interface MemberDirectory {
  /** Undefined while the daemon belongs to no fleet. */
  members(): Members | undefined
  /** Attaches the running membership on joining a fleet; undefined detaches it after a failed join. */
  entered(members: Members | undefined): void
  all(): readonly MemberSnapshot[]
  find(node: NodeId): MemberSnapshot | undefined
  knows(node: NodeId): boolean
  /** Neighbours that are alive, in random order. */
  alivePeers(): NodeId[]
  /** True for a replacement host whose predecessor is still up. Nothing relies on it yet, and it may be terminated. */
  isSpare(member: MemberSnapshot): boolean
  /** The group's failed members. They count against its budget whether or not a plan names them. */
  down(group: string): readonly UnavailableMember[]
  /**
   * The members that count against the budget for a reboot or drain: the failed ones and those failing their health
   * checks. Otherwise a bad system update would take down one host after another. Rollouts use `down` instead, since a
   * new image may repair an unhealthy host.
   */
  outOfService(group: string, asker: NodeId): readonly UnavailableMember[]
  /** Stores a document and gossips it to all members. Throws `unclaimed`. */
  spread(kind: DocumentKind, statement: Uint8Array): Promise<void>
}

export function createMemberDirectory(random: Random): MemberDirectory {
  let members: Members | undefined
  const roster: MemberDirectory = {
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
      const isUnhealthy = ({ health, status }: MemberSnapshot): boolean =>
        health === 'failing' && (status === 'alive' || status === 'suspect')
      const self = roster.find(asker)
      // A node that is already unhealthy costs no capacity by going down.
      if (self !== undefined && isUnhealthy(self)) return roster.down(group)
      const unhealthy = roster
        .all()
        .filter(member => member.group === group && isUnhealthy(member) && !roster.isSpare(member))
      return [...roster.down(group), ...unhealthy.map(({ id, zone }) => ({ node: id, zone }))].slice(0, LIMITS.roster)
    },
    async spread(kind, statement) {
      if (members === undefined) throw new FleetError('unclaimed', 'this daemon belongs to no fleet yet')
      await members.addDocument(encodeDocument(kind, statement))
    },
  }
  return roster
}

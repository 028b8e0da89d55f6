import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  type DocumentKind,
  encodeDocument,
  FleetError,
  isReachable,
  LIMITS,
  type NodeId,
  type Random,
} from '../../../protocol/index.ts'
import { failingLayers, stoppedLayers, type UnavailableMember } from '../../../rollout/index.ts'
import { MemberIndex } from './member-index.ts'
import type { Members } from './members.ts'

/** The fleet's members as this node knows them. Empty until the daemon has joined a fleet. */
export interface MemberDirectory
  extends Pick<MemberIndex, 'named' | 'successors' | 'groups' | 'hasGroup' | 'inGroup' | 'sizeOf' | 'isSystem'> {
  /** Undefined while the daemon belongs to no fleet. */
  members(): Members | undefined
  /**
   * Attaches the membership service when the node joins a fleet. Pass undefined to detach it after a failed join. If
   * `index` is omitted, as in the simulator, the member index is rebuilt for each lookup.
   */
  attach(members: Members | undefined, index?: () => MemberIndex): void
  all(): readonly MemberSnapshot[]
  find(node: NodeId): MemberSnapshot | undefined
  knows(node: NodeId): boolean
  /** Neighbours that are alive, in random order. */
  alivePeers(): NodeId[]
  /** Whether a member is a spare: a replacement host whose predecessor is still up. A spare may yet be terminated. */
  isSpare(member: MemberSnapshot): boolean
  /** The group's failed members. They count against the limit on unavailable hosts even if no rollout includes them. */
  down(group: string): readonly UnavailableMember[]
  /**
   * Lists the members that count against the disruption budget when `asker` wants to go down: failed or drained
   * members, and those with a failing layer. A layer that also fails on `asker` is ignored, because taking `asker` down
   * costs that layer no capacity. If `app` is given, failures of other layers are ignored too, because replacing an app
   * leaves the host's other layers running.
   */
  notServing(group: string, asker: NodeId, app?: string): readonly UnavailableMember[]
  /**
   * Like `notServing`, for a ledger with a budget per app. Each result lists in `apps` the budgets it counts against.
   */
  notServingByApp(group: string, asker: NodeId): readonly UnavailableMember[]
  /** Stores a document and gossips it to all members. Throws `unclaimed` if the daemon belongs to no fleet. */
  spread(kind: DocumentKind, statement: Uint8Array): Promise<void>
}

export type MemberLookup = Pick<MemberDirectory, 'all' | 'find'>

/** The layers that fail on a member, and those that are stopped there although they run on `asker`. */
const idleLayers = (member: MemberSnapshot, asker: MemberSnapshot | undefined): string[] => [
  ...failingLayers(member),
  ...stoppedLayers(member).filter(name =>
    asker?.layers.some(each => each.layer === name && each.completed !== 'stopped'),
  ),
]

/** Whether this node has heard of no other member since it started. Devices that it only remembers do not count. */
export const isAlone = (directory: MemberDirectory, self: NodeId): boolean =>
  directory
    .all()
    .every(each => each.id === self || (each.class === 'intermittent' && directory.members()?.isRestored(each.id)))

const unavailable = (members: readonly MemberSnapshot[]): UnavailableMember[] =>
  members.slice(0, LIMITS.roster).map(({ id, zone }) => ({ node: id, zone }))

export function createMemberDirectory(random: Random): MemberDirectory {
  let members: Members | undefined
  const indexAnew = (): MemberIndex => new MemberIndex(members?.members())
  let index = indexAnew
  /** Returns the group's failed members, plus any drained or unhealthy members for which `isOut` is true. */
  const downOr = (group: string, isOut: (member: MemberSnapshot) => boolean): UnavailableMember[] => {
    const current = index()
    // A failed member does not count as down if a rebuilt host with the same name has replaced it.
    const isDown = ({ status, name }: MemberSnapshot): boolean =>
      status === 'failed' && !current.named(name).some(other => other.group === group && isReachable(other))
    const counts = (member: MemberSnapshot): boolean => isDown(member) || (isReachable(member) && isOut(member))
    return unavailable(current.impaired(group).filter(member => counts(member) && !roster.isSpare(member)))
  }
  const roster: MemberDirectory = {
    members: () => members,
    attach(running, current = indexAnew) {
      members = running
      index = current
    },
    all: () => members?.members() ?? [],
    find: node => members?.find(node),
    named: name => index().named(name),
    successors: () => index().successors(),
    groups: () => index().groups(),
    hasGroup: group => index().hasGroup(group),
    inGroup: group => index().inGroup(group),
    sizeOf: group => index().sizeOf(group),
    isSystem: (group, layer) => index().isSystem(group, layer),
    knows: node => members?.knows(node) ?? false,
    alivePeers: () => random.shuffle((members?.links() ?? []).filter(node => roster.find(node)?.status === 'alive')),
    isSpare: ({ replaces }) => replaces !== null && isReachable(roster.find(replaces.node)),
    down: group => downOr(group, () => false),
    notServing(group, asker, app) {
      const self = roster.find(asker)
      const exempt = self === undefined ? [] : failingLayers(self)
      const counts = (layer: string): boolean => layer === (app ?? layer) && !exempt.includes(layer)
      const isOut = (member: MemberSnapshot): boolean =>
        (member.drained !== null && member.id !== asker) || idleLayers(member, self).some(counts)
      return downOr(group, isOut)
    },
    notServingByApp(group, asker) {
      const self = roster.find(asker)
      const exempt = self === undefined ? [] : failingLayers(self)
      return roster.notServing(group, asker).map(({ node, zone }) => {
        const member = roster.find(node)!
        const isOut = !isReachable(member) || member.drained !== null
        const apps = isOut ? member.layers.map(({ layer }) => layer) : idleLayers(member, self)
        return { node, zone, apps: apps.filter(layer => !exempt.includes(layer)) }
      })
    },
    async spread(kind, statement) {
      if (members === undefined) throw new FleetError('unclaimed', 'this daemon belongs to no fleet yet')
      await members.addDocument(encodeDocument(kind, statement))
    },
  }
  return roster
}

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
import type { UnavailableMember } from '../../../rollout/index.ts'
import type { Members } from './members.ts'

/** The fleet's members as this node knows them. Empty until the daemon has joined a fleet. */
export interface MemberDirectory {
  /** Undefined while the daemon belongs to no fleet. */
  members(): Members | undefined
  /** Attaches the running membership on joining a fleet; undefined detaches it after a failed join. */
  attach(members: Members | undefined): void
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
   * The members that count against the budget when `asker` goes down: the failed and drained ones, and those that fail the checks of
   * a layer. A layer that fails on `asker` too is left out, since taking `asker` down costs it nothing. With `app`, only
   * that layer counts, because replacing an app leaves the host's other layers running.
   */
  notServing(group: string, asker: NodeId, app?: string): readonly UnavailableMember[]
  /** Like `notServing`, for a ledger that has a budget per app: each member counts only for the apps that it lists. */
  notServingByApp(group: string, asker: NodeId): readonly UnavailableMember[]
  /** Stores a document and gossips it to all members. Throws `unclaimed`. */
  spread(kind: DocumentKind, statement: Uint8Array): Promise<void>
}

/** fleetd 0.1 reports only the health of the whole host. */
export const failingLayers = ({ layers, health }: Pick<MemberSnapshot, 'layers' | 'health'>): string[] =>
  layers.filter(layer => (layer.health ?? health) === 'failing').map(({ layer }) => layer)

const unavailable = (members: readonly MemberSnapshot[]): UnavailableMember[] =>
  members.slice(0, LIMITS.roster).map(({ id, zone }) => ({ node: id, zone }))

export function createMemberDirectory(random: Random): MemberDirectory {
  let members: Members | undefined
  const membersOf = (group: string): MemberSnapshot[] =>
    roster.all().filter(member => member.group === group && !roster.isSpare(member))
  /** A host that was rebuilt under its old name has taken the place of the failed one. */
  const isDown = ({ status, name, group }: MemberSnapshot): boolean =>
    status === 'failed' &&
    !roster.all().some(other => other.name === name && other.group === group && isReachable(other))
  const roster: MemberDirectory = {
    members: () => members,
    attach(running) {
      members = running
    },
    all: () => members?.members() ?? [],
    find: node => members?.find(node),
    knows: node => members?.knows(node) ?? false,
    alivePeers: () => random.shuffle((members?.links() ?? []).filter(node => roster.find(node)?.status === 'alive')),
    isSpare: ({ replaces }) => replaces !== null && isReachable(roster.find(replaces.node)),
    down: group => unavailable(membersOf(group).filter(isDown)),
    notServing(group, asker, app) {
      const self = roster.find(asker)
      const exempt = self === undefined ? [] : failingLayers(self)
      const counts = (layer: string): boolean => layer === (app ?? layer) && !exempt.includes(layer)
      const isOut = (member: MemberSnapshot): boolean =>
        (member.drained !== null && member.id !== asker) || failingLayers(member).some(counts)
      return unavailable(membersOf(group).filter(member => isDown(member) || (isReachable(member) && isOut(member))))
    },
    notServingByApp(group, asker) {
      const self = roster.find(asker)
      const exempt = self === undefined ? [] : failingLayers(self)
      return roster.notServing(group, asker).map(({ node, zone }) => {
        const member = roster.find(node)!
        const isOut = !isReachable(member) || member.drained !== null
        const apps = isOut ? member.layers.map(({ layer }) => layer) : failingLayers(member)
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

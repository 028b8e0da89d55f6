import type { MemberSnapshot } from '../../../membership/index.ts'
import type { NodeId } from '../../../protocol/index.ts'
import { failingLayers, stoppedLayers } from '../../../rollout/index.ts'

const NONE: readonly never[] = []

const isImpaired = (member: MemberSnapshot): boolean =>
  member.status === 'failed' ||
  member.drained !== null ||
  failingLayers(member).length > 0 ||
  stoppedLayers(member).length > 0

/** Members by id. `list` returns the same array until a member changes, so callers may use it as a cache key. */
class MemberSet {
  readonly byId = new Map<NodeId, MemberSnapshot>()
  #list: readonly MemberSnapshot[] | undefined

  list(): readonly MemberSnapshot[] {
    this.#list ??= [...this.byId.values()]
    return this.#list
  }

  /** Adds or updates a member, or removes it if `member` is undefined. */
  put(node: NodeId, member: MemberSnapshot | undefined): void {
    if (member !== undefined) this.byId.set(node, member)
    else if (!this.byId.delete(node)) return
    this.#list = undefined
  }
}

interface Group {
  readonly all: MemberSet
  readonly present: MemberSet
  readonly impaired: MemberSet
  /** For each layer, how many members report it as a system layer, one whose replacement takes the host down. */
  readonly systems: Map<string, number>
}

/** The member list, indexed by id, name and group. Updating one member takes constant time. */
export class MemberIndex {
  readonly #all = new MemberSet()
  readonly #successors = new MemberSet()
  readonly #groups = new Map<string, Group>()
  readonly #byName = new Map<string, readonly MemberSnapshot[]>()

  constructor(members: readonly MemberSnapshot[] = NONE) {
    for (const member of members) this.put(member.id, member)
  }

  /** Adds or updates a member, or removes it if `member` is undefined. */
  put(node: NodeId, member: MemberSnapshot | undefined): void {
    const before = this.find(node)
    this.#all.put(node, member)
    this.#successors.put(node, member?.replaces == null ? undefined : member)
    if (before !== undefined) this.#unfile(before, before.group === member?.group)
    if (member !== undefined) this.#file(member)
  }

  all(): readonly MemberSnapshot[] {
    return this.#all.list()
  }

  find(node: NodeId): MemberSnapshot | undefined {
    return this.#all.byId.get(node)
  }

  named(name: string): readonly MemberSnapshot[] {
    return this.#byName.get(name) ?? NONE
  }

  /** The members that were launched to replace another host. */
  successors(): readonly MemberSnapshot[] {
    return this.#successors.list()
  }

  groups(): string[] {
    return [...this.#groups.keys()]
  }

  hasGroup(group: string): boolean {
    return this.#groups.has(group)
  }

  /** The members of a group that have not left. */
  inGroup(group: string): readonly MemberSnapshot[] {
    return this.#groups.get(group)?.present.list() ?? NONE
  }

  /** The number of members of a group that have not left. */
  sizeOf(group: string): number {
    return this.#groups.get(group)?.present.byId.size ?? 0
  }

  /** The members of a group that have failed, are drained, or fail the checks of a layer. */
  impaired(group: string): readonly MemberSnapshot[] {
    return this.#groups.get(group)?.impaired.list() ?? NONE
  }

  /** Whether a member of the group reports that replacing the layer takes its whole host down. */
  isSystem(group: string, layer: string): boolean {
    return this.#groups.get(group)?.systems.has(layer) === true
  }

  #file(member: MemberSnapshot): void {
    const { id, name } = member
    const group = this.#groups.get(member.group) ?? newGroup()
    this.#groups.set(member.group, group)
    group.all.put(id, member)
    group.present.put(id, member.status === 'left' ? undefined : member)
    group.impaired.put(id, isImpaired(member) ? member : undefined)
    countSystems(group, member, 1)
    this.#byName.set(name, this.named(name).concat(member))
  }

  /**
   * Removes a member from the name and group indexes. With `staysInGroup`, the member keeps its position in the group's
   * lists.
   */
  #unfile(member: MemberSnapshot, staysInGroup: boolean): void {
    const namesakes = this.named(member.name).filter(other => other !== member)
    if (namesakes.length > 0) this.#byName.set(member.name, namesakes)
    else this.#byName.delete(member.name)
    const group = this.#groups.get(member.group)!
    countSystems(group, member, -1)
    if (staysInGroup) return
    for (const set of [group.all, group.present, group.impaired]) set.put(member.id, undefined)
    if (group.all.byId.size === 0) this.#groups.delete(member.group)
  }
}

const newGroup = (): Group => ({
  all: new MemberSet(),
  present: new MemberSet(),
  impaired: new MemberSet(),
  systems: new Map(),
})

function countSystems({ systems }: Group, { layers }: MemberSnapshot, change: 1 | -1): void {
  for (const { layer, wholeHost } of layers) {
    if (wholeHost !== true) continue
    const count = (systems.get(layer) ?? 0) + change
    if (count > 0) systems.set(layer, count)
    else systems.delete(layer)
  }
}

export interface ChangingMembers {
  /** Returns the ids of the members that changed since the last call. The first call returns all members. */
  changes(): readonly NodeId[]
  find(node: NodeId): MemberSnapshot | undefined
}

/** Returns a getter for a member index. Each call first applies the latest changes from `source`. */
export function followMembers(source: ChangingMembers): () => MemberIndex {
  const index = new MemberIndex()
  return () => {
    for (const node of source.changes()) index.put(node, source.find(node))
    return index
  }
}

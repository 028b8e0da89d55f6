import type { MemberSnapshot } from '../../../membership/index.ts'
import { type MemberView, type Millis, millis, type NodeId } from '../../../protocol/index.ts'
import { leadMs } from '../../base/clock.ts'
import { mapInTurns, sortInTurns } from '../../base/turns.ts'
import { estimatedRtt } from './rtt.ts'

export interface ViewSource {
  readonly self: NodeId
  members(): readonly MemberSnapshot[]
  readonly now: () => Millis
}

/** All members as the API shows them, by name. `known` holds the views to reuse, and gets the new ones. */
export async function memberViews(
  { self, members, now }: ViewSource,
  known?: WeakMap<MemberSnapshot, MemberView>,
): Promise<MemberView[]> {
  const all = await sortInTurns(members(), (a, b) =>
    a.name < b.name ? -1 : a.name > b.name ? 1 : a.id < b.id ? -1 : 1,
  )
  const me = all.find(({ id }) => id === self)
  const lead = leadMs(now)
  return mapInTurns(all, member => {
    const view = known?.get(member) ?? viewOf(member, me, lead)
    known?.set(member, view)
    return view
  })
}

/** Like `memberViews`, but a member that has not changed keeps its view, and with it its estimated round-trip time. */
export function watchedViews(source: ViewSource): () => Promise<MemberView[]> {
  let last: { readonly lead: number; readonly views: WeakMap<MemberSnapshot, MemberView> } | undefined
  return () => {
    const lead = leadMs(source.now)
    if (last?.lead !== lead) last = { lead, views: new WeakMap() }
    return memberViews(source, last.views)
  }
}

const viewOf = (member: MemberSnapshot, me: MemberSnapshot | undefined, lead: number): MemberView => ({
  id: member.id,
  name: member.name,
  addrs: member.addresses,
  status: member.status,
  class: member.class,
  zone: member.zone,
  group: member.group,
  tags: member.tags,
  epoch: member.epoch,
  layers: member.layers,
  services: member.services,
  health: member.health,
  reason: member.reason,
  taint: member.taint,
  drained: member.drained,
  rttMs: member === me ? null : member.rttMs,
  ...(member.replaces === null ? {} : { replaces: member.replaces.node }),
  ...(member.duplicated ? { duplicated: true } : {}),
  ...(member.needsUpgrade === undefined ? {} : { needsUpgrade: member.needsUpgrade }),
  estimatedRttMs: estimatedRtt(me, member),
  version: member.version,
  features: member.features,
  ...(member.memory === undefined ? {} : { memory: member.memory }),
  since: millis(Math.max(0, member.since - lead)),
})

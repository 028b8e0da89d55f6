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

/** Converts all members to their API views, sorted by name. `known` is an optional cache of views. */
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

/** Returns a caching version of `memberViews`. An unchanged member's view is reused, including its RTT estimate. */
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
  ...(member.metered && { metered: true }),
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

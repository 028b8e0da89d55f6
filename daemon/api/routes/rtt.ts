import { type MemberSnapshot, rttBetween } from '../../../membership/index.ts'
import { FleetError, type NodeId, type Rtt } from '../../../protocol/index.ts'

/**
 * Estimates the round-trip time in ms from network coordinates. Returns null if `a` and `b` are the same node, or if
 * either has no coordinate.
 */
export const estimatedRtt = (a: MemberSnapshot | undefined, b: MemberSnapshot): number | null =>
  a === undefined || a.id === b.id || a.coordinate === null || b.coordinate === null
    ? null
    : rttBetween(a.coordinate, b.coordinate)

/**
 * The round-trip time between two members: measured if this node is one of them, otherwise estimated. Throws
 * `bad-input` if they are the same node, and `not-found` if a coordinate is missing.
 */
export function rttOf(self: NodeId, from: MemberSnapshot, to: MemberSnapshot): Rtt {
  if (from.id === to.id)
    throw new FleetError(
      'bad-input',
      `cannot measure the round-trip time from ${from.name} to itself; name two different nodes`,
    )
  const estimatedRttMs = estimatedRtt(from, to)
  const measured = from.id === self ? to.rttMs : to.id === self ? from.rttMs : null
  const rttMs = measured ?? estimatedRttMs
  if (rttMs === null) {
    const names = [from, to].filter(({ coordinate }) => coordinate === null).map(({ name }) => name)
    throw new FleetError(
      'not-found',
      `cannot estimate the round-trip time: ${names.join(' and ')} ${names.length > 1 ? 'have' : 'has'} no network coordinate yet; a node gets one a few seconds after it joins`,
    )
  }
  return {
    from: { node: from.id, name: from.name },
    to: { node: to.id, name: to.name },
    rttMs,
    measured: measured !== null,
    estimatedRttMs,
  }
}

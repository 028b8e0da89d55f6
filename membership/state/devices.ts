// An offline device cannot announce itself again, so online hosts keep the statements about it across a restart or a
// suspend. All other members are learned again from peers.
import type { NodeId } from '../../protocol/index.ts'
import { encodeGossip } from './frames.ts'
import type { Member, MemberStore } from './members.ts'

/** How long reaped members stay in the table, unlisted, so that late gossip does not bring them back. */
export const REMEMBERED_MS = 6 * 24 * 3_600_000

export interface DeviceSnapshot {
  /** The signed statements as gossip messages, grouped by device. */
  readonly messages: readonly Uint8Array[]
  readonly validForMs: number
}

export const isDevice = ({ entry }: Member): boolean => entry.record.body.class === 'intermittent'

/**
 * How long this node can be down and still trust its list of devices. After that, the other online hosts may have
 * forgotten a device that left, and this node would reintroduce it. Devices themselves keep no such list.
 */
export function devicesValidForMs(members: MemberStore, self: NodeId): number {
  if (isDevice(members.get(self)!)) return 0
  for (const member of members.values())
    if (member.id !== self && !isDevice(member) && member.status !== 'left' && !member.reaped) return REMEMBERED_MS
  return Number.POSITIVE_INFINITY
}

/** Includes devices that have left, so that an older snapshot on another host cannot bring them back. */
export function snapshotDevices(members: MemberStore, validForMs: number): DeviceSnapshot {
  const devices = validForMs === 0 ? [] : [...members.values()].filter(isDevice)
  const messages = devices.flatMap(({ entry: { record, healthReport, dismissals } }) => [
    encodeGossip('record', record.bytes),
    ...(healthReport === undefined ? [] : [encodeGossip('vitals', healthReport.bytes)]),
    ...dismissals.map(({ bytes }) => encodeGossip('dismissal', bytes)),
  ])
  return { messages, validForMs }
}

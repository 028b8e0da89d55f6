import type { GossipVerdict } from './network.ts'

/** What travels on the `deltas` topic. A message's first byte is the position of its kind here. */
const KINDS = ['report', 'notice'] as const
export type DeltaKind = (typeof KINDS)[number]

export const encodeDeltaMessage = (kind: DeltaKind, body: Uint8Array): Uint8Array =>
  Buffer.concat([Uint8Array.of(KINDS.indexOf(kind)), body])

/** Ignores a kind that only a later release knows. */
export function dispatchDelta(
  message: Uint8Array,
  handle: (kind: DeltaKind, body: Uint8Array) => GossipVerdict,
): GossipVerdict {
  const kind = KINDS[message[0]!]
  return kind === undefined ? 'ignore' : handle(kind, message.subarray(1))
}

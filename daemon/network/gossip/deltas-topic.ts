import type { GossipVerdict } from '../network.ts'

/** The message kinds on the `deltas` topic. A message's first byte is an index into this list. */
const KINDS = ['report', 'notice'] as const
export type DeltaKind = (typeof KINDS)[number]

export const encodeDeltaMessage = (kind: DeltaKind, body: Uint8Array): Uint8Array =>
  Buffer.concat([Uint8Array.of(KINDS.indexOf(kind)), body])

export const deltaKindOf = (message: Uint8Array): DeltaKind | undefined => KINDS[message[0]!]

/** Dispatches a `deltas` message by kind. Unknown kinds from newer versions are ignored. */
export function dispatchDelta(
  message: Uint8Array,
  handle: (kind: DeltaKind, body: Uint8Array) => GossipVerdict,
): GossipVerdict {
  const kind = deltaKindOf(message)
  return kind === undefined ? 'ignore' : handle(kind, message.subarray(1))
}

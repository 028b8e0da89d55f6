import {
  ANNOUNCEMENT,
  type Announcement,
  NeedsUpgradeError,
  type NodeId,
  nodeIdOf,
  open,
  SIGNED_VALUE,
  type SignedValueBody,
  type Statement,
} from '../../../protocol/index.ts'
import { decodeValue, encodeValue, type LedgerValue } from '../../../rollout/index.ts'
import type { GossipVerdict } from '../../network/index.ts'
import type { LedgerContext } from '../context.ts'

/** A ledger value that a member has signed as committed. */
export interface SignedValue {
  readonly value: LedgerValue
  readonly signer: NodeId
  readonly bytes: Uint8Array
}

export function signValue({ trust, network }: LedgerContext, value: LedgerValue): SignedValue {
  const { group, epoch, version } = value
  const { bytes } = trust.sign(SIGNED_VALUE, { group, epoch, version, value: encodeValue(value) })
  return { value, signer: network.self, bytes }
}

/**
 * Verifies and decodes a signed ledger value from a peer. If it is unusable, returns `ignore`, or `reject` to penalize
 * the sender.
 */
export function openSignedValue({ trust, members }: LedgerContext, message: Uint8Array): SignedValue | GossipVerdict {
  let statement: Statement<SignedValueBody>
  let value: LedgerValue
  try {
    statement = open(SIGNED_VALUE, trust.demand().fleet, message)
  } catch (error) {
    return error instanceof NeedsUpgradeError ? 'ignore' : 'reject'
  }
  try {
    value = decodeValue(statement.body.value)
  } catch {
    // A newer fleetd version may have encoded the value, so do not penalize the sender.
    return 'ignore'
  }
  const signer = nodeIdOf(statement.signers[0]!)
  // Do not penalize the sender: an unknown signer may have just joined. The value still spreads through the nodes that
  // know the signer.
  if (!members.isMember(signer)) return 'ignore'
  if (
    value.group !== statement.body.group ||
    value.epoch !== statement.body.epoch ||
    value.version !== statement.body.version
  )
    return 'reject'
  // Values are ordered by their version, so the signer's clock does not matter.
  return { value, signer, bytes: statement.bytes }
}

export interface SignedAnnouncement {
  readonly body: Announcement
  readonly signer: NodeId
}

/**
 * Verifies the signature and signer of a gossiped ledger update. If it is unusable, returns the gossip
 * verdict `ignore` or `reject` instead.
 */
export function openAnnouncement(
  { trust, members }: LedgerContext,
  message: Uint8Array,
): SignedAnnouncement | GossipVerdict {
  try {
    const { body, signers } = open(ANNOUNCEMENT, trust.demand().fleet, message)
    const signer = nodeIdOf(signers[0]!)
    return members.isMember(signer) ? { body, signer } : 'ignore'
  } catch (error) {
    return error instanceof NeedsUpgradeError ? 'ignore' : 'reject'
  }
}

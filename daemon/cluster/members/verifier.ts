import type { Logger } from 'pino'
import { createTokenBucket, type GossipKind, type VerifiedStatement } from '../../../membership/index.ts'
import {
  type FleetError,
  type Millis,
  NeedsUpgradeError,
  nodeSigner,
  openDismissal,
  openHealthReport,
  openRecord,
  openSuspicion,
  type Plan,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import type { Trust } from '../trust/index.ts'
import { checkDocument } from './documents.ts'

/** Rate limit on log lines about refused documents. */
const REFUSAL_LOG_RATE = { rate: 1, burst: 10 }

export interface VerifierInit {
  readonly trust: Trust
  readonly now: () => Millis
  readonly log: Logger
  /** Whether this is the current plan of a ledger that this node knows. */
  isCurrentPlan(plan: Statement<Plan>): boolean
  /**
   * Called for a malformed or unauthorized document from a peer. Refused documents are not stored, so this may be
   * called repeatedly for the same document.
   */
  onRefused(document: Uint8Array, reason: FleetError): void
}

export interface Verifier {
  /** Throws for a statement that is invalid or unauthorized. */
  verify(kind: GossipKind, bytes: Uint8Array): VerifiedStatement
  /** Like `verify`, but returns undefined instead of throwing. */
  open(kind: GossipKind, bytes: Uint8Array): VerifiedStatement | undefined
}

/** Verifies what peers send. `onTooNew` is called for a document that needs a newer fleetd. */
export function createVerifier(
  init: VerifierInit,
  onTooNew: (document: Uint8Array, reason: NeedsUpgradeError) => void,
): Verifier {
  const { trust, now, log } = init
  /** Rate limits log lines about unauthorized documents, so that their sender cannot flood the log. */
  const refusals = createTokenBucket(REFUSAL_LOG_RATE.rate, REFUSAL_LOG_RATE.burst)
  const logRefused = (error: FleetError): void => {
    const { code, message } = error
    if ((code === 'unauthorized' || error instanceof NeedsUpgradeError) && refusals.take(now(), 1))
      log.warn({ event: 'document-refused', reason: message }, `refused: ${message}`)
  }

  const open = (kind: GossipKind, bytes: Uint8Array): VerifiedStatement | undefined => {
    try {
      return verify(kind, bytes)
    } catch (error) {
      log.debug(
        { kind, reason: toFleetError(error).message },
        'dropped a signed gossip message that failed verification',
      )
      return undefined
    }
  }
  const verify = (kind: GossipKind, bytes: Uint8Array): VerifiedStatement => {
    const authority = trust.demand()
    switch (kind) {
      case 'record':
        return { kind, statement: openRecord(authority, bytes, now()) }
      case 'vitals':
        return { kind, statement: openHealthReport(authority, bytes) }
      case 'suspicion': {
        const statement = openSuspicion(authority, bytes)
        return { kind, statement, observer: nodeSigner(statement) }
      }
      case 'dismissal':
        return { kind, statement: openDismissal(authority, bytes, now()) }
      case 'document':
        try {
          checkDocument(authority, bytes, init.isCurrentPlan)
        } catch (error) {
          const reason = toFleetError(error)
          logRefused(reason)
          if (reason instanceof NeedsUpgradeError) onTooNew(bytes, reason)
          if (reason.code === 'unauthorized' || reason.code === 'corrupt') init.onRefused(bytes, reason)
          throw error
        }
        return { kind, bytes }
      default:
        return kind satisfies never
    }
  }

  return { verify, open }
}

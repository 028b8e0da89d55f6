import type { Logger } from 'pino'
import {
  type DocumentKind,
  decodeDocument,
  mayHaveDroppedDeployers,
  type NodeId,
  toFleetError,
} from '../../protocol/index.ts'
import { createListeners } from '../base/listeners.ts'
import type { TrustedClock } from '../base/trusted-clock.ts'
import type { Audit } from './audit/index.ts'
import type { MemberDirectory } from './members/directory.ts'
import type { Trust } from './trust/index.ts'

/** Applies one kind of document. `fromDisk` is true if the document was stored before this daemon started. */
type DocumentHandler = (statement: Uint8Array, fromDisk: boolean) => unknown

/** Applies operators' documents. It handles policies and revocations itself, and passes other kinds to subscribers. */
export interface FleetDocuments {
  /** Sets the handler for a kind of document. Each kind has only one handler. */
  subscribe(kind: Exclude<DocumentKind, 'policy' | 'revocation'>, handler: DocumentHandler): void
  /** Applies a verified and stored document. Rejects only on a disk error, so that the caller retries. */
  apply(document: Uint8Array, fromDisk: boolean): Promise<void>
  /** Applies a policy from any source, and records it in the audit log if it is new. */
  acceptPolicy(statement: Uint8Array): Promise<void>
  /** Applies a revocation from any source, and records it in the audit log if it is new. */
  acceptRevocation(statement: Uint8Array): Promise<void>
  onPolicyChange(listener: () => void): void
  onRevocation(listener: (node: NodeId) => void): void
}

export function createFleetDocuments(init: {
  readonly trust: Trust
  readonly directory: MemberDirectory
  readonly audit: Pick<Audit, 'note'>
  readonly latest: TrustedClock
  readonly log: Logger
}): FleetDocuments {
  const { trust, directory, audit, latest, log } = init
  const policyChanges = createListeners()
  const revocations = createListeners<[NodeId]>()

  async function acceptPolicy(statement: Uint8Array): Promise<void> {
    if (!(await trust.acceptPolicy(statement))) return
    directory.members()?.retryRejected()
    policyChanges.emit()
    const { chain, policy } = trust.demand()
    const { clock, signers, id } = chain.at(-1)!
    latest.signed(clock)
    // fleetctl 0.1 may have dropped the policy's deployers by accident. Only warn: an older daemon has already accepted
    // the policy, so refusing it would leave members with different policy histories.
    if (chain.length > 1 && mayHaveDroppedDeployers(chain.at(-2)!.body, policy))
      log.warn(
        `policy ${policy.version} leaves out all deployers, possibly because it was written by fleetctl 0.1; if this was unintended, add them again with "fleetctl policy edit --add-deployer"`,
      )
    audit.note({
      kind: 'policy',
      by: signers.join(' '),
      text: `policy ${policy.version} is in force`,
      detail: { policy: id, version: `${policy.version}` },
    })
  }

  async function acceptRevocation(statement: Uint8Array): Promise<void> {
    const node = await trust.acceptRevocation(statement)
    if (node === undefined) return
    directory.members()?.revoked(node)
    revocations.emit(node)
    const { body, signers, id } = trust.demand().revoked.get(node)!
    audit.note({
      kind: 'revocation',
      subject: node,
      by: signers.join(' '),
      text: `node ${node} is revoked: ${body.reason}`,
      detail: { revocation: id },
    })
  }

  const handlers = new Map<DocumentKind, DocumentHandler>()
  handlers.set('revocation', acceptRevocation)
  handlers.set('policy', statement =>
    acceptPolicy(statement).catch(error => {
      // Rethrow only disk errors. Any other error means that the policy is already in the chain.
      if (isDiskError(error)) throw error
    }),
  )

  return {
    subscribe: (kind, handler) => void handlers.set(kind, handler),
    async apply(document, fromDisk) {
      try {
        const { kind, statement } = decodeDocument(document)
        await handlers.get(kind)!(statement, fromDisk)
      } catch (error) {
        if (isDiskError(error)) throw error
        log.error({ err: error }, 'failed to decode or apply a signed fleet document; skipping it')
      }
    },
    acceptPolicy,
    acceptRevocation,
    onPolicyChange: policyChanges.subscribe,
    onRevocation: revocations.subscribe,
  }
}

/** Whether the error means a full disk, or another write failure that may be temporary. */
const isDiskError = (error: unknown): boolean => ['no-space', 'unavailable'].includes(toFleetError(error).code)

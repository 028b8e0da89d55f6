import { decodeDocument } from '../../protocol/index.ts'

/**
 * The limits on the number and total size of gossiped documents. They apply separately to two sets: plans and orders to
 * replicate images, and all other documents (such as policies and revocations).
 */
export const MAX_DOCUMENTS = 20_000
const MAX_DOCUMENT_BYTES = 64 * 1024 * 1024

/**
 * Counts the documents in a table against their quotas. Plans and replica orders have a separate quota, so that they
 * can never crowd out a policy or a revocation.
 */
export interface DocumentQuota {
  hasRoomFor(document: Uint8Array): boolean
  add(document: Uint8Array): void
  remove(document: Uint8Array): void
  bytes(): number
}

function isRoutine(document: Uint8Array): boolean {
  try {
    const { kind } = decodeDocument(document)
    return kind === 'plan' || kind === 'copies'
  } catch {
    return true
  }
}

export function createDocumentQuota(): DocumentQuota {
  const routine = { count: 0, bytes: 0 }
  const trust = { count: 0, bytes: 0 }
  const usageOf = (document: Uint8Array) => (isRoutine(document) ? routine : trust)
  const change = (document: Uint8Array, by: 1 | -1): void => {
    const usage = usageOf(document)
    usage.count += by
    usage.bytes += by * document.byteLength
  }
  return {
    hasRoomFor(document) {
      const { count, bytes } = usageOf(document)
      return count < MAX_DOCUMENTS && bytes + document.byteLength <= MAX_DOCUMENT_BYTES
    },
    add: document => change(document, 1),
    remove: document => change(document, -1),
    bytes: () => routine.bytes + trust.bytes,
  }
}

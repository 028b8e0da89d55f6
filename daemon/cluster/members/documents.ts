import {
  type Authority,
  decodeDocument,
  openCopiesOrder,
  openRecovery,
  openSentPlan,
  type Plan,
  type Statement,
  withPolicy,
  withRevocation,
} from '../../../protocol/index.ts'

/** Throws unless the document is validly signed by an authorized key and acceptable now. */
export function checkDocument(
  authority: Authority,
  bytes: Uint8Array,
  isCurrentPlan: (plan: Statement<Plan>) => boolean,
): void {
  const { kind, statement } = decodeDocument(bytes)
  switch (kind) {
    case 'plan':
      openSentPlan(authority, statement, isCurrentPlan)
      return
    case 'policy':
      // A policy that is already in the chain is a harmless duplicate.
      if (!authority.chain.some(policy => Buffer.compare(policy.bytes, statement) === 0))
        withPolicy(authority, statement)
      return
    case 'revocation':
      withRevocation(authority, statement)
      return
    case 'recovery':
      openRecovery(authority, statement)
      return
    case 'copies':
      openCopiesOrder(authority, statement)
      return
    default:
      return kind satisfies never
  }
}

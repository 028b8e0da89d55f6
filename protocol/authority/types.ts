import type { FleetId, NodeId } from '../identity/ids.ts'
import type { Revocation } from '../statements/admission.ts'
import type { Policy } from '../statements/policy.ts'
import type { Statement } from '../statements/statement.ts'

/**
 * An immutable snapshot of who may sign what. It holds the revocations and the whole policy chain, because older
 * certificates were issued under older operators.
 */
export interface Authority {
  readonly fleet: FleetId
  /** All policies, from the first to the current one. Never empty. */
  readonly chain: readonly Statement<Policy>[]
  readonly policy: Policy
  readonly revoked: ReadonlyMap<NodeId, Statement<Revocation>>
}

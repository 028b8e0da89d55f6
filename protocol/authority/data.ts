import { FleetError } from '../errors.ts'
import type { PublicKey } from '../identity/ids.ts'
import type { Policy } from '../statements/policy.ts'
import { covers, grantsOf, type Use } from './grants.ts'

// An order about data needs the signatures of a deploy of each app whose data it reads or changes.

const deploysAll = (policy: Policy, key: PublicKey, uses: readonly Use[]): boolean =>
  uses.every(use => grantsOf(policy, [key]).some(grant => covers(grant, use)))

/** How many more operators must sign. A deployer's signature is enough by itself. */
export const dataApprovalsMissing = (policy: Policy, signers: readonly PublicKey[], uses: readonly Use[]): number =>
  uses.length > 0 && signers.some(key => deploysAll(policy, key, uses))
    ? 0
    : Math.max(0, policy.threshold - signers.filter(key => policy.operators.includes(key)).length)

/** Throws `unauthorized` unless the signers may deploy all these apps. */
export function assertMayUseData(policy: Policy, signers: readonly PublicKey[], uses: readonly Use[]): void {
  const missing = dataApprovalsMissing(policy, signers, uses)
  if (missing === 0) return
  const barred = uses.find(use => !signers.some(key => deploysAll(policy, key, [use]))) ?? uses[0]
  throw new FleetError(
    'unauthorized',
    missing < policy.threshold
      ? `the order has ${policy.threshold - missing} of the ${policy.threshold} operators' signatures that policy ${policy.version} requires; save it with --sign FILE, and have others run: fleetctl data approve FILE`
      : `key ${signers[0]?.slice(0, 12)} may not deploy ${barred?.layer} with its secrets to group ${barred?.group}, so it may not use that app's data; see "fleetctl policy show", or ask an operator`,
  )
}

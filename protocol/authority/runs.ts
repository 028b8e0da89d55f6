import { FleetError } from '../errors.ts'
import type { PublicKey } from '../identity/ids.ts'
import type { Manifest } from '../images/manifest.ts'
import type { Policy } from '../statements/policy.ts'
import type { CommandOrder } from '../statements/run.ts'
import type { Statement } from '../statements/statement.ts'
import { signaturesMissing } from './checks.ts'
import { covers, grantsOf, useOf } from './grants.ts'

// A one-off command needs the same signatures as a deploy of its release, because it gets that release's secrets.

const isDeployerOfRun = (
  policy: Policy,
  keys: readonly PublicKey[],
  order: CommandOrder,
  manifest: Manifest,
): boolean =>
  grantsOf(policy, keys).some(grant => covers(grant, { ...useOf(manifest), layer: order.app, group: order.group }))

/** How many more operators must sign. A deployer's signature is enough by itself. */
export const runApprovalsMissing = (policy: Policy, order: Statement<CommandOrder>, manifest: Manifest): number =>
  isDeployerOfRun(policy, order.signers, order.body, manifest) ? 0 : signaturesMissing(policy, order)

/** Throws `unauthorized` unless the key is an operator's, or may deploy this release. */
export function assertMaySignRun(policy: Policy, key: PublicKey, order: CommandOrder, manifest: Manifest): void {
  if (policy.operators.includes(key) || isDeployerOfRun(policy, [key], order, manifest)) return
  throw new FleetError(
    'unauthorized',
    `key ${key.slice(0, 12)} may not deploy ${order.app} with its secrets to group ${order.group}, so it may not run commands there; see "fleetctl policy show", or ask an operator`,
  )
}

/** Throws `unauthorized` unless the order has enough signatures, and the caller is one of its authorized signers. */
export function assertMayStartRun(
  policy: Policy,
  order: Statement<CommandOrder>,
  caller: PublicKey | undefined,
  manifest: Manifest,
): void {
  if (caller === undefined || !order.signers.includes(caller))
    throw new FleetError(
      'unauthorized',
      "refused to run the command: the caller's key did not sign this run request, so it may be a replay",
    )
  assertMaySignRun(policy, caller, order.body, manifest)
  const missing = runApprovalsMissing(policy, order, manifest)
  if (missing > 0)
    throw new FleetError(
      'unauthorized',
      `the command has ${policy.threshold - missing} of the ${policy.threshold} operators' signatures that policy ${policy.version} requires; save it with --sign FILE, and have others add theirs with --approve FILE`,
    )
}

import { type Capability, capabilitiesOfMembers } from '../capabilities.ts'
import { FleetError } from '../errors.ts'
import type { Policy, StackDeployer } from '../statements/policy.ts'
import { assertDeployersUnderstood } from './grants.ts'
import { mayHaveDroppedDeployers } from './legacy/dropped-deployers.ts'

type Members = Parameters<typeof assertDeployersUnderstood>[2]

const MAX_NAMED = 10

/** Throws `refused` if the next policy enables a feature that a member lacks, or drops a setting by accident. */
export function assertPolicyUnderstood(current: Policy, next: Policy, members: Members): void {
  assertDeployersUnderstood(current, next, members)
  if (current.signedOrders === true && next.signedOrders === undefined)
    throw new FleetError(
      'refused',
      `policy ${next.version} omits the signedOrders setting, probably because fleetctl 0.1 wrote it; upgrade fleetctl and make the change again`,
    )
  if (mayHaveDroppedDeployers(current, next))
    throw new FleetError(
      'refused',
      `policy ${next.version} leaves out all deployers, possibly because fleetctl 0.1 wrote it; upgrade fleetctl and make the change again, or remove the deployers first with "fleetctl policy edit --remove-deployer"`,
    )
  if (current.signedOrders !== true && next.signedOrders === true)
    assertAllHave(members, 'forwardsSignedOrders', 'signedOrders', 'forward signed orders')
  // Only a new key, stack or group waits, so that an old member never keeps a stolen key in the policy.
  const isGranted = ({ key, stack, groups }: StackDeployer): boolean =>
    groups.every(group =>
      current.stackDeployers?.some(old => old.key === key && old.stack === stack && old.groups.includes(group)),
    )
  if (!(next.stackDeployers ?? []).every(isGranted))
    assertAllHave(members, 'deploysStacks', 'a deployer for a stack', 'accept its key')
  if (!reclaims(current) && reclaims(next)) assertAllHave(members, 'reclaimsPermits', 'reclaimAfter', 'reclaim permits')
}

const reclaims = ({ groups }: Policy): boolean => Object.values(groups).some(group => group.reclaimAfter !== undefined)

function assertAllHave(members: Members, capability: Capability, setting: string, ability: string): void {
  const old = capabilitiesOfMembers(members).lacking(capability)
  if (old.length === 0) return
  const names = old.slice(0, MAX_NAMED).map(({ name }) => name)
  const more = old.length > MAX_NAMED ? ` and ${old.length - MAX_NAMED} more` : ''
  throw new FleetError(
    'refused',
    `cannot set ${setting}: fleetd on ${names.join(', ')}${more} is too old to ${ability}; upgrade it there, or use "fleetctl force-leave" for a host that is gone`,
  )
}

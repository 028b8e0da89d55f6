import {
  allGrants,
  type Deployer,
  deployerSchema,
  FleetError,
  type Policy,
  storedSecretName,
} from '../../../protocol/index.ts'
import { checked } from '../../input/checked.ts'

/** The flags of `policy edit` that change deployers without an editor. */
export interface DeployerFlags {
  readonly addDeployer?: string
  readonly removeDeployer?: string
  readonly apps?: readonly string[]
  readonly stacks?: readonly string[]
  readonly except?: readonly string[]
  readonly allowHost?: readonly string[]
  readonly groups?: readonly string[]
  readonly secrets?: readonly string[]
  readonly users?: readonly string[]
}

const describesGrant = ({ apps, stacks, groups, secrets, users, allowHost }: DeployerFlags): boolean =>
  (apps ?? stacks ?? groups ?? secrets ?? users ?? allowHost) !== undefined

export const hasDeployerFlags = (flags: DeployerFlags): boolean =>
  (flags.addDeployer ?? flags.removeDeployer ?? flags.except) !== undefined || describesGrant(flags)

/**
 * Returns the policy's deployers with the flags applied. Throws `bad-input` for invalid flags, and `not-found` if the
 * key to remove is not a deployer.
 */
export function editedDeployers(policy: Policy, flags: DeployerFlags): Deployer[] {
  const removed = removedKey(policy, flags)
  const kept = (policy.deployers ?? []).filter(({ key }) => key !== removed)
  const added = addedBy(flags)
  if (added === undefined) return kept
  const placeOf = ({ key, apps, groups }: Deployer): string => JSON.stringify([key, apps.toSorted(), groups.toSorted()])
  return [...kept.filter(grant => placeOf(grant) !== placeOf(added)), added]
}

export function removedKey(policy: Policy, { removeDeployer }: DeployerFlags): string | undefined {
  if (removeDeployer === undefined) return undefined
  const removed = publicKeyIn('--remove-deployer', removeDeployer)
  if (allGrants(policy).some(({ key }) => key === removed)) return removed
  throw new FleetError('not-found', `key ${removed.slice(0, 12)} is not a deployer; see "fleetctl policy show"`)
}

function addedBy(flags: DeployerFlags): Deployer | undefined {
  const [common, { apps }] = [addedFields(flags), flags]
  return common && apps && checked(deployerSchema, { ...common, apps })
}

/** Returns what a new grant for apps and one for a stack have in common. Undefined if the flags add no deployer. */
export function addedFields(flags: DeployerFlags): { key: string; groups: readonly string[] } | undefined {
  const { addDeployer, apps, stacks, groups, secrets, users, allowHost } = flags
  if (addDeployer === undefined) {
    if (!describesGrant(flags)) return undefined
    throw new FleetError(
      'bad-input',
      '--apps, --stacks, --groups, --secrets, --users and --allow-host need --add-deployer KEY',
    )
  }
  if ((apps ?? stacks) === undefined || groups === undefined)
    throw new FleetError(
      'bad-input',
      '--add-deployer needs --apps and --groups, or --stacks and --groups, such as: --apps shop --groups web',
    )
  if (allowHost !== undefined && stacks === undefined)
    throw new FleetError(
      'bad-input',
      '--allow-host needs --stacks, because only the deployer of a stack may set secrets',
    )
  const stored = secrets?.map(title =>
    title.replace(/^([a-z0-9-]+)\/(\w+)$/, (_, stack, name) => storedSecretName(name, stack)),
  )
  return {
    key: publicKeyIn('--add-deployer', addDeployer),
    groups,
    ...(stored && { secrets: stored }),
    ...(users && { users }),
  }
}

/** Parses a public key from a flag. The error omits the value, in case the user passed a private key. */
function publicKeyIn(flag: string, value: string): string {
  const key = value.trim().toLowerCase()
  if (/^[0-9a-f]{64}$/.test(key)) return key
  throw new FleetError('bad-input', `${flag} takes a public key; print it with: fleetctl key show --key FILE`)
}

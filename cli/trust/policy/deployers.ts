import { type Deployer, deployerSchema, FleetError, type Policy } from '../../../protocol/index.ts'
import { checked } from '../../input/checked.ts'

/** The flags of `policy edit` that change deployers without an editor. */
export interface DeployerFlags {
  readonly addDeployer?: string
  readonly removeDeployer?: string
  readonly apps?: readonly string[]
  readonly groups?: readonly string[]
  readonly secrets?: readonly string[]
  readonly users?: readonly string[]
}

export const hasDeployerFlags = ({
  addDeployer,
  removeDeployer,
  apps,
  groups,
  secrets,
  users,
}: DeployerFlags): boolean => (addDeployer ?? removeDeployer ?? apps ?? groups ?? secrets ?? users) !== undefined

/**
 * Returns the policy's deployers with the flags applied. Throws `bad-input` for invalid flags, and `not-found` if the
 * key to remove is not a deployer.
 */
export function editedDeployers({ deployers = [] }: Policy, flags: DeployerFlags): Deployer[] {
  const kept = flags.removeDeployer === undefined ? deployers : without(deployers, flags.removeDeployer)
  const added = addedBy(flags)
  if (added === undefined) return kept
  const placeOf = ({ key, apps, groups }: Deployer): string => JSON.stringify([key, apps.toSorted(), groups.toSorted()])
  return [...kept.filter(grant => placeOf(grant) !== placeOf(added)), added]
}

function without(deployers: readonly Deployer[], key: string): Deployer[] {
  const removed = publicKeyIn('--remove-deployer', key)
  const kept = deployers.filter(grant => grant.key !== removed)
  if (kept.length < deployers.length) return kept
  throw new FleetError('not-found', `key ${removed.slice(0, 12)} is not a deployer; see "fleetctl policy show"`)
}

function addedBy({ addDeployer, apps, groups, secrets, users }: DeployerFlags): Deployer | undefined {
  if (addDeployer === undefined) {
    if ((apps ?? groups ?? secrets ?? users) === undefined) return undefined
    throw new FleetError('bad-input', '--apps, --groups, --secrets and --users need --add-deployer KEY')
  }
  if (apps === undefined || groups === undefined)
    throw new FleetError('bad-input', '--add-deployer needs --apps and --groups, such as: --apps shop --groups web')
  const key = publicKeyIn('--add-deployer', addDeployer)
  return checked(deployerSchema, { key, apps, groups, secrets, ...(users && { users }) })
}

/** Parses a public key from a flag. The error omits the value, in case the user passed a private key. */
function publicKeyIn(flag: string, value: string): string {
  const key = value.trim().toLowerCase()
  if (/^[0-9a-f]{64}$/.test(key)) return key
  throw new FleetError('bad-input', `${flag} takes a public key; print it with: fleetctl key show --key FILE`)
}

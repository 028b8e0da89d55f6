// Preserves the policy fields that newer fleetd versions added. The editable policy file cannot contain them, so every
// edit copies them from the current policy.
import { isDeepStrictEqual } from 'node:util'
import {
  type Deployer,
  deployerSchema,
  FleetError,
  type Policy,
  policyGroupSchema,
  policySchema,
  stackDeployerSchema,
  unknownFields,
} from '../../../protocol/index.ts'

/** Copies the unknown fields of `current` into `next`. A new group inherits them from the default group `*`. */
export function withUnknownFields(current: Policy, next: Policy): Policy {
  const groupOf = (name: string) => current.groups[Object.hasOwn(current.groups, name) ? name : '*']
  const groups = Object.entries(next.groups).map(([name, group]) => [
    name,
    { ...unknownFields(policyGroupSchema, groupOf(name)), ...group },
  ])
  return {
    ...unknownFields(policySchema, current),
    ...next,
    groups: Object.fromEntries(groups),
    ...(next.deployers === undefined ? {} : { deployers: grantsWithUnknown(current.deployers ?? [], next.deployers) }),
    ...(next.stackDeployers && {
      stackDeployers: next.stackDeployers.map(grant => {
        const ofStack = (current.stackDeployers ?? []).filter(({ stack }) => stack === grant.stack)
        return {
          ...unknownFields(stackDeployerSchema, ofStack.find(({ key }) => key === grant.key) ?? ofStack[0]),
          ...grant,
        }
      }),
    }),
  }
}

const isSameScope = (a: Deployer, b: Deployer): boolean =>
  isDeepStrictEqual([a.apps.toSorted(), a.groups.toSorted()], [b.apps.toSorted(), b.groups.toSorted()])
const isSameGrant = (a: Deployer, b: Deployer): boolean => a.key === b.key && isSameScope(a, b)
const isUnchanged = (a: Deployer, b: Deployer): boolean => isSameGrant(a, b) && isDeepStrictEqual(a.secrets, b.secrets)

/**
 * Copies unknown fields from old deployer grants to new ones. Grants have no ids, so an edited grant is matched by its
 * key, or by its apps and groups if the key was replaced.
 */
function grantsWithUnknown(before: readonly Deployer[], after: readonly Deployer[]): Deployer[] {
  const edited = before.filter(old => !after.some(grant => isSameGrant(old, grant)))
  return after.map(grant => {
    const origins = [
      before.filter(old => isUnchanged(old, grant)),
      before.filter(old => isSameGrant(old, grant)),
      edited.filter(old => old.key === grant.key),
      edited.filter(old => isSameScope(old, grant)),
    ].find(found => found.length > 0)
    const [fields, ...others] = (origins ?? []).map(old => unknownFields(deployerSchema, old))
    if (others.every(other => isDeepStrictEqual(other, fields))) return { ...fields, ...grant }
    throw new FleetError(
      'refused',
      `the grants of deployer ${grant.key.slice(0, 12)} have fields from a newer fleetd version, which fleetctl cannot preserve because it cannot tell which grant you edited; change one grant at a time, or upgrade fleetctl`,
    )
  })
}

/** Each unknown field of a policy as `PLACE: VALUE`, in ASCII. */
export function unknownSettings(policy: Policy): string[] {
  const listed = (prefix: string, fields: Record<string, unknown>): string[] =>
    Object.entries(fields).map(([key, value]) =>
      `${prefix}${key}: ${JSON.stringify(value)}`.replace(
        /[^ -~]/g,
        char => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`,
      ),
    )
  return [
    ...listed('', unknownFields(policySchema, policy)),
    ...Object.entries(policy.groups).flatMap(([name, group]) =>
      listed(`groups.${name}.`, unknownFields(policyGroupSchema, group)),
    ),
    ...(policy.deployers ?? []).flatMap(grant =>
      listed(`deployers.${grant.key.slice(0, 12)}.`, unknownFields(deployerSchema, grant)),
    ),
    ...(policy.stackDeployers ?? []).flatMap(grant =>
      listed(`stackDeployers.${grant.key.slice(0, 12)}.`, unknownFields(stackDeployerSchema, grant)),
    ),
  ]
}

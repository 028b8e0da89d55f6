// Who may change a secret, and who may learn whether it has a given value.
import type { NodeId, PublicKey } from '../identity/ids.ts'
import type { Policy, StackDeployer } from '../statements/policy.ts'
import { type Secret, splitSecretName } from '../statements/secret.ts'
import type { Statement } from '../statements/statement.ts'
import { covers, grantsOf } from './grants.ts'
import type { Authority } from './types.ts'

type Place = Pick<Secret, 'group' | 'name'>

/** Returns the grants by which these keys may set a secret without being operators. */
export function secretSetters(policy: Policy, keys: readonly PublicKey[], { group, name }: Place): StackDeployer[] {
  const { stack } = splitSecretName(name)
  return (policy.stackDeployers ?? []).filter(
    grant => keys.includes(grant.key) && grant.stack === stack && grant.groups.includes(group),
  )
}

/** A stack's deployer may set that stack's secrets, but not remove one or give it to a host that its grant lacks. */
export const maySignSecret = (policy: Policy, { signers, body }: Statement<Secret>): boolean =>
  signers.some(key => policy.operators.includes(key)) ||
  (body.payload !== null &&
    secretSetters(policy, signers, body).some(({ hosts }) => body.hosts.every(host => hosts.includes(host))))

/**
 * Whether the keys could deploy a program that prints the secret, or signed this value themselves. Anyone else could
 * use comparisons to guess it.
 */
export function mayCompareSecret(policy: Policy, keys: readonly PublicKey[], secret: Statement<Secret>): boolean {
  const { group, name } = secret.body
  const operators = keys.filter(key => policy.operators.includes(key))
  return (
    operators.length >= policy.threshold ||
    operators.some(key => secret.signers.includes(key)) ||
    grantsOf(policy, keys).some(grant => covers(grant, { group, secrets: [name] }))
  )
}

/** The fleet's first voters. Their invites name no group, so a secret must list them. */
export const foundersOf = ({ chain }: Authority): NodeId[] =>
  Object.values(chain[0]!.body.groups).flatMap(({ genesisVoters }) => genesisVoters)

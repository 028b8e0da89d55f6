import type { PublicKey } from '../ids.ts'
import type { Manifest } from '../manifest.ts'
import type { Statement } from '../statement.ts'
import type { Deployer, Policy } from '../statements/policy.ts'
import type { Plan } from '../statements/rollout.ts'

/** What a deployer key is used for. A field that is left out is not checked. */
export interface Use {
  readonly app?: string
  readonly layer?: string
  readonly group?: string
  readonly secrets?: readonly string[]
}

/** The policy's deployer entries for any of these keys. */
export const grantsOf = ({ deployers = [] }: Policy, keys: readonly PublicKey[]): Deployer[] =>
  deployers.filter(({ key }) => keys.includes(key))

export const covers = (grant: Deployer, { app, layer, group, secrets = [] }: Use): boolean =>
  (app === undefined || grant.apps.includes(app)) &&
  (layer === undefined || grant.apps.includes(layer)) &&
  (group === undefined || grant.groups.includes(group)) &&
  secrets.every(name => grant.secrets.includes(name))

/** What a release needs of a grant. Undefined for an image that is not a release, which no grant covers. */
export const useOf = ({ name, release }: Manifest): Use | undefined =>
  release && { app: name, layer: release.layer, secrets: Object.keys(release.secrets) }

/** The grants of a plan's signers that cover its layer and its group. */
export const planGrants = (policy: Policy, { signers, body }: Statement<Plan>): Deployer[] =>
  grantsOf(policy, signers).filter(grant => covers(grant, { layer: body.layer, group: body.group }))

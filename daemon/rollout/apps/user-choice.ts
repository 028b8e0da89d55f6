// Decides whether a release runs as the user that it asks for, or as its app's own user. A program can read the files
// and secrets of every process with its uid, so the choice of a user is an operator's to make.
import { allGrants, covers, type Deployer, grantsOf, type Policy } from '../../../protocol/index.ts'

/** One app in one group. */
export interface AppPlace {
  readonly layer: string
  readonly group: string
}

/** The deployer that signed a release or asks to run a command. */
export interface Delegate {
  /** The key's grants for the app in question. */
  readonly grants: readonly Deployer[]
  /** Whether the key may also deploy another app, in the same group. */
  deploys(layer: string): boolean
}

export const delegateOf = (grants: readonly Deployer[], { layer, group }: AppPlace): Delegate => ({
  grants: grants.filter(grant => covers(grant, { layer, group })),
  deploys: other => grants.some(grant => covers(grant, { layer: other, group })),
})

export const mayChooseUser = ({ grants }: Delegate, user: string): boolean =>
  grants.some(({ users }) => users?.includes(user))

/** Whether some deployer key may deploy one of two apps in a group, but not the other. */
export const haveDifferentDeployers = (policy: Policy, place: AppPlace, other: string): boolean =>
  allGrants(policy).some(({ key }) => {
    const { deploys } = delegateOf(grantsOf(policy, [key]), place)
    return deploys(place.layer) !== deploys(other)
  })

export interface UserRequest {
  /** The user that the release asks for, with the default filled in. */
  readonly user: string
  readonly isDefault: boolean
  /** Undefined for an operator's release. */
  readonly deployer: Delegate | undefined
  /** The user that the app runs as on this host: the one asked for, its own, or neither. */
  readonly runsAs: 'asked' | 'own' | 'other'
  /** The other apps that the user can read on this host, and that have other deployers than this app. */
  readonly exposed: readonly string[]
}

/**
 * Why an app gets its own user.
 * - `not-granted`: a deployer asked for a user that the app does not have.
 * - `shared`: the user would expose another app to a deployer, or this app to another's deployer.
 * - `kept`: the release names no user, and the app already has its own.
 */
export type OwnUserCause = 'not-granted' | 'shared' | 'kept'

/** Returns undefined if the release runs as the user that it asks for. */
export function ownUserCause({ user, isDefault, deployer, runsAs, exposed }: UserRequest): OwnUserCause | undefined {
  if (isDefault && runsAs === 'own') return 'kept'
  if (deployer === undefined) return isDefault && runsAs !== 'asked' && exposed.length > 0 ? 'shared' : undefined
  if (mayChooseUser(deployer, user)) return undefined
  if (runsAs !== 'asked') return 'not-granted'
  return exposed.length > 0 ? 'shared' : undefined
}

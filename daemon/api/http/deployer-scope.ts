import {
  covers,
  type Deployer,
  describeGrant,
  FleetError,
  type Manifest,
  type MemberView,
  type PublicKey,
  type RolloutStatusView,
  secretTitle,
  stackUse,
  type Use,
} from '../../../protocol/index.ts'
import type { Deployers } from './deployer.ts'

const HIDDEN = 'hidden from this deployer key'

/**
 * The access checks for one deployer key. Every check rereads the policy, so revoking a grant also ends streams that
 * are already open.
 */
export interface DeployerScope {
  readonly key: PublicKey
  allows(use: Use): boolean
  /** Throws `unauthorized` unless one of the key's grants covers `use`. */
  demand(use: Use): void
  /** Throws `unauthorized` for another app's image, without revealing the image's name. */
  demandImage(manifest: Pick<Manifest, 'name' | 'release'>): void
  ownsGeneration(group: string, generation: number): boolean
  /**
   * Redacts a status reason unless the app is the deployer's own. A reason may quote program or health check output.
   */
  reason(reason: string, isOwn: boolean): string
  status(status: RolloutStatusView): RolloutStatusView
  member(member: MemberView): MemberView
}

export function scopeOf(key: PublicKey, deployers: Deployers): DeployerScope {
  const allows = (use: Use): boolean => deployers.grantsOf(key).some(grant => covers(grant, use))
  const reason = (text: string, isOwn: boolean): string => (isOwn || text === '' ? text : HIDDEN)
  const refusal = (what: string): FleetError =>
    new FleetError(
      'unauthorized',
      `this deployer key is not authorized for ${what}; ${describe(deployers.grantsOf(key))}`,
    )
  const ownsGeneration = (group: string, generation: number): boolean => {
    const layer = deployers.layerOf(group, generation)
    return layer !== undefined && allows({ group, layer })
  }
  return {
    key,
    allows,
    reason,
    ownsGeneration,
    demand(use) {
      if (allows(use)) return
      const app = use.app ?? use.layer
      const secrets = use.secrets?.map(name => `secret ${secretTitle(name)}`).join(', ')
      throw refusal([secrets, app && `app ${app}`, use.group && `group ${use.group}`].filter(Boolean).join(' in '))
    },
    demandImage({ name, release }) {
      if (!allows({ app: name, layer: release?.layer ?? name, ...stackUse({ release }) })) throw refusal('this image')
    },
    status({ cause, missingImage, ...status }) {
      const isOwn = ownsGeneration(status.group, status.generation)
      const visible = cause === undefined ? {} : { cause: { ...cause, detail: reason(cause.detail, isOwn) } }
      return {
        ...status,
        ...visible,
        ...(isOwn && missingImage && { missingImage }),
        reason: reason(status.reason, isOwn),
      }
    },
    member(member) {
      const { group, layers } = member
      const isOwn = allows({ group }) && layers.every(({ layer }) => allows({ group, layer }))
      return { ...member, reason: reason(member.reason, isOwn) }
    },
  }
}

const describe = (grants: readonly Deployer[]): string =>
  grants.length === 0 ? 'the key was removed from the policy' : `it may deploy ${grants.map(describeGrant).join('; ')}`

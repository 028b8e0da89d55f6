import type { MemberSnapshot } from '../../../membership/index.ts'
import type { Health, PrivateNetworkRecord } from '../../../protocol/index.ts'
import { ipText } from '../../../protocol/input/ipv4.ts'
import type { PrivateInstance } from '../drivers/index.ts'
import type { Attachment } from './state.ts'

/** What runs on this host now. */
export interface LocalView {
  /** `isWithdrawn` is set while a layer is about to go out of service. */
  readonly apps: readonly {
    readonly instances: readonly PrivateInstance[]
    readonly health: Health
    readonly isWithdrawn: boolean
  }[]
  readonly services: MemberSnapshot['services']
}

export const NOTHING_YET: LocalView = { apps: [], services: [] }

/**
 * Describes the host's apps for its member record. Only the instance that gets an app's traffic is named. With
 * `isAdopting`, a program whose checks have not run yet is taken to be as healthy as it was before the daemon restarted.
 */
export function announcedApps(
  attachments: readonly Attachment[],
  view: LocalView,
  isAdopting: boolean,
): PrivateNetworkRecord['apps'] {
  const passes = (health: Health): boolean => health === 'passing' || (isAdopting && health === 'unknown')
  return attachments.map(({ stack, name, aliases, subnet: first }) => {
    const subnet = ipText(first)
    const place = { stack, name, ...(aliases && { aliases }), subnet }
    const isServingHere = (each: PrivateInstance): boolean => each.isServing && each.subnet === subnet
    const app = view.apps.find(({ instances }) => instances.some(isServingHere))
    if (app === undefined) return { ...place, isHealthy: false, services: [] }
    const { address } = app.instances.find(isServingHere)!
    const services = view.services
      .filter(service => service.address === address)
      .map(({ name, health, weight }) => ({ name, isHealthy: passes(health) && weight > 0 }))
    return { ...place, address, isHealthy: passes(app.health) && !app.isWithdrawn, services }
  })
}

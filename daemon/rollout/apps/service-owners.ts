// Finds out which apps offer a service. DNS gives a service's clients every instance of that name, so an app that
// declares another's service receives its connections.
import type { MemberSnapshot } from '../../../membership/index.ts'
import { type Digest, FleetError, LIMITS, type Manifest, type Release } from '../../../protocol/index.ts'
import { appsOf, type LedgerValue } from '../../../rollout/index.ts'
import type { AppPlace, Delegate } from './user-choice.ts'

type Member = Pick<MemberSnapshot, 'name' | 'group' | 'status' | 'services' | 'layers'>

export interface ServiceLookup {
  members(): readonly Member[]
  /** The last known ledger of a group. */
  ledger(group: string): LedgerValue | undefined
  readonly manifest: (image: Digest, signal: AbortSignal) => Promise<Manifest | undefined>
}

interface Offer {
  /** Undefined for an app that is deployed, but runs nowhere. */
  readonly host: string | undefined
  readonly group: string
  /** Undefined for a service in the host's configuration, or if its release cannot be found. */
  readonly app: string | undefined
}

/** A service that a release declares, and that something other than its app offers. */
export interface ServiceClash {
  readonly service: string
  readonly others: readonly Offer[]
  /** Whether the app offers the service already. */
  readonly isOffered: boolean
}

/** Reads the names from unparsed run settings, which may be those of a newer fleetd. */
const servicesOf = (release: Release | undefined): string[] =>
  Object.keys(release?.run.services ?? {}).slice(0, LIMITS.services)

/** Lists the services of the apps that no member has, such as a database that waits for its host. */
async function servicesOfWaitingApps(
  { members, ledger, manifest }: ServiceLookup,
  signal: AbortSignal,
): Promise<(Offer & { readonly service: string })[]> {
  const present = members().filter(({ status }) => status !== 'left')
  const installed = new Set(present.flatMap(({ layers }) => layers.map(({ digest }) => digest)))
  const found: (Offer & { service: string })[] = []
  for (const value of [...new Set(members().map(({ group }) => group))].flatMap(group => ledger(group) ?? []))
    for (const { layer: app, target } of appsOf(value)) {
      if (target === null || installed.has(target.image)) continue
      for (const service of servicesOf((await manifest(target.image, signal))?.release))
        found.push({ service, app, group: value.group, host: undefined })
    }
  return found
}

export async function serviceClashes(
  release: Release,
  group: string,
  lookup: ServiceLookup,
  signal: AbortSignal,
): Promise<ServiceClash[]> {
  if (servicesOf(release).length === 0) return []
  const { members, manifest } = lookup
  const waiting = await servicesOfWaitingApps(lookup, signal)
  const manifests = new Map<string, ReturnType<typeof manifest>>()

  async function appOffering(service: string, { layers }: Member): Promise<string | undefined> {
    const declaring: string[] = []
    const unknown: string[] = []
    for (const { layer, digest } of layers) {
      if (digest === null) continue
      if (!manifests.has(digest)) manifests.set(digest, manifest(digest, signal))
      const found = await manifests.get(digest)
      if (found === undefined) unknown.push(layer)
      else if (servicesOf(found.release).includes(service)) declaring.push(layer)
    }
    if (declaring.length > 0) return declaring.find(layer => layer === release.layer) ?? declaring[0]
    // A host that has failed may have had the only copy of its release.
    return unknown.length === 1 ? unknown[0] : undefined
  }

  const isOwn = (offer: Offer): boolean => offer.app === release.layer
  const clashes: ServiceClash[] = []
  for (const service of servicesOf(release)) {
    const offers: Offer[] = []
    for (const member of members())
      if (member.status !== 'left' && member.services.some(({ name }) => name === service))
        offers.push({ host: member.name, group: member.group, app: await appOffering(service, member) })
    const others = [...offers, ...waiting.filter(each => each.service === service)].filter(offer => !isOwn(offer))
    const isOffered = offers.some(offer => isOwn(offer) && offer.group === group)
    if (others.length > 0) clashes.push({ service, others, isOffered })
  }
  return clashes
}

const describe = ({ app, host }: Offer): string =>
  app === undefined ? `host ${host}` : host === undefined ? `app ${app}` : `app ${app} on ${host}`

/**
 * Throws `unauthorized` if a deployer's release would add its app to the instances of another app's service. Every
 * group counts, because NAME.service.fleet covers the whole fleet.
 */
export function assertMayOffer(clashes: readonly ServiceClash[], deployer: Delegate, { layer }: AppPlace): void {
  for (const { service, others, isOffered } of clashes) {
    const owner = isOffered ? undefined : others.find(({ app }) => app === undefined || !deployer.deploys(app))
    if (owner !== undefined)
      throw new FleetError(
        'unauthorized',
        `a deployer key may not add the service ${service} to ${layer}: service ${service} belongs to ${describe(owner)}; choose another name, or have an operator deploy the first release that has it`,
      )
  }
}

/** Warns of a clash within the group, where no DNS name tells the two apart. */
export function clashWarning({ service, others }: ServiceClash, { layer, group }: AppPlace): string | undefined {
  const other = others.find(offer => offer.group === group)
  return (
    other &&
    `${describe(other)} also offers the service ${service}, so it and ${layer} each receive some of the other's connections; unless that is intended, rename one of the services`
  )
}

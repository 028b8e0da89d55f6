// A URL belongs to one app of a group, and a group has one ingress.
import { FleetError, type Release, settings } from '../../../protocol/index.ts'
import type { LedgerValue } from '../../../rollout/index.ts'
import { declaredBy, type ManifestSource, readSites, type Sites } from './sites.ts'

interface Ledger {
  readonly value: LedgerValue | undefined
  readonly manifest: ManifestSource
}

interface Deployer {
  deploys(app: string): boolean
}

/**
 * Throws if a release claims what another app of the group has. `deployer` is undefined for an operator, who may give
 * the paths of one domain to different apps.
 */
export async function assertMayClaimDomains(
  release: Release,
  deployer: Deployer | undefined,
  { value, manifest }: Ledger,
  signal: AbortSignal,
): Promise<void> {
  const { domains, ingress } = declaredBy(release)
  if (domains.length === 0 && ingress === undefined) return
  const sites = value && (await readSites(value, manifest, signal))
  const error = sites && (conflictOf(release, sites) ?? (deployer && trespassOf(release, sites, deployer)))
  if (error !== undefined) throw error
  const isNew = domains.some(domain => !sites?.routes.some(route => isOwn(route, release.layer, domain)))
  if (deployer !== undefined && isNew && sites?.isComplete !== true)
    throw new FleetError(
      'unavailable',
      `cannot check whether a deployer key may add a domain to ${release.layer}, because the releases of other apps are not known; try again when their hosts answer`,
    )
}

/**
 * Throws if a URL would lead to a service that something else offers too, which would then get some of its requests.
 * `shared` lists the release's services that something else in the group offers.
 */
export async function assertServicesAreOwn(
  release: Release,
  shared: readonly string[],
  { value, manifest }: Ledger,
  signal: AbortSignal,
): Promise<void> {
  if (shared.length === 0) return
  const { routes = [] } = (value && (await readSites(value, manifest, signal))) ?? {}
  const all = [...declaredBy(release).domains, ...routes.filter(({ app }) => app !== release.layer)]
  const route = all.find(({ service }) => shared.includes(service))
  if (route !== undefined)
    throw new FleetError(
      'conflict',
      `something else in the group offers the service ${route.service} too, so requests for ${settings.domainText(route)} would go to both; choose another name in run.services`,
    )
}

const isOwn = (route: Sites['routes'][number], app: string, domain: settings.Domain): boolean =>
  route.app === app &&
  !route.isIncoming &&
  settings.domainText(route) === settings.domainText(domain) &&
  route.certificate === domain.certificate

function conflictOf(release: Release, { routes, ingress }: Sites): FleetError | undefined {
  const declared = declaredBy(release)
  if (declared.ingress !== undefined && ingress !== undefined && ingress.app !== release.layer)
    return new FleetError(
      'conflict',
      `the group already has an ingress, app ${ingress.app}; write "name: ${ingress.app}" to change that one`,
    )
  for (const domain of declared.domains) {
    const others = routes.filter(({ app, name }) => app !== release.layer && name === domain.name)
    const owner = others.find(({ path }) => path === domain.path)
    if (owner !== undefined)
      return new FleetError(
        'conflict',
        `${settings.domainText(domain)} belongs to app ${owner.app}; remove it from that app's run.domains and deploy that first, or give one of them a path`,
      )
    const isNew = !routes.some(
      ({ app, name, isIncoming }) => app === release.layer && name === domain.name && !isIncoming,
    )
    if (isNew && others.length > 0 && others.every(({ certificate }) => certificate !== domain.certificate))
      return new FleetError(
        'conflict',
        `${domain.name} has one certificate for all of its paths; give it the same "certificate" as app ${others[0]!.app} does`,
      )
  }
  return undefined
}

function trespassOf(
  release: Release,
  { routes, ingress, isComplete }: Sites,
  deployer: Deployer,
): FleetError | undefined {
  const { layer } = release
  for (const domain of declaredBy(release).domains) {
    if (routes.some(route => isOwn(route, layer, domain))) continue
    if (ingress === undefined && isComplete)
      return new FleetError(
        'unauthorized',
        `the group has no ingress, and a deployer key may not add one; have an operator deploy the first release with run.domains`,
      )
    if (![undefined, 'private'].includes(domain.certificate))
      return new FleetError(
        'unauthorized',
        `a deployer key may not give ${domain.name} the certificate in secret ${domain.certificate}; have an operator deploy the first release that has it`,
      )
    const owner = routes.find(({ app, name }) => name === domain.name && app !== layer && !deployer.deploys(app))
    if (owner !== undefined)
      return new FleetError(
        'unauthorized',
        `a deployer key may not add ${settings.domainText(domain)} to ${layer}, because app ${owner.app} uses that domain; have an operator deploy the first release that has it`,
      )
  }
  return undefined
}

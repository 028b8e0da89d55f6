// The domains that a group's releases declare, and the app that is to serve them.
import * as z from 'zod'
import { type Digest, type Manifest, type Release, serviceName, settings } from '../../../protocol/index.ts'
import { appsOf, isOver, type LedgerValue } from '../../../rollout/index.ts'

export interface Route extends settings.Domain {
  readonly service: string
  readonly app: string
  readonly generation: number
  /** True if only a rollout that has not ended has this route. */
  readonly isIncoming: boolean
}

export interface Ingress {
  readonly app: string
  readonly generation: number
  readonly settings: settings.IngressSettings
  /** The version of the ingress's secret. */
  readonly version: Digest | undefined
}

export interface Sites {
  /** Of several routes for one URL, the first one's app has it. */
  readonly routes: readonly Route[]
  readonly ingress: Ingress | undefined
  /** False if the manifest of some release was not found. */
  readonly isComplete: boolean
}

export type ManifestSource = (image: Digest, signal: AbortSignal) => Promise<Manifest | undefined>

/** Parses no other setting, so that it also reads the releases of a newer fleetd. */
const declaredSchema = z.object({
  ...settings.domainsFields,
  services: z.record(z.string(), z.object({ protocol: z.string().optional() })).default({}),
})
type Declared = Pick<z.infer<typeof declaredSchema>, 'ingress'> & {
  readonly domains: readonly (settings.Domain & { readonly service: string })[]
}
const parsed = new WeakMap<Release, Declared>()

export function declaredBy(release: Release): Declared {
  if (parsed.has(release)) return parsed.get(release)!
  const { domains = [], services = {}, ingress } = declaredSchema.safeParse(release.run).data ?? {}
  const routed = domains.flatMap(domain => {
    const [service = ''] = settings.servicesFor(domain, services)
    // The name becomes part of a path.
    return serviceName.safeParse(service).success ? { ...domain, service } : []
  })
  return parsed.set(release, { domains: routed, ingress }).get(release)!
}

export async function readSites(value: LedgerValue, manifest: ManifestSource, signal: AbortSignal): Promise<Sites> {
  const apps = appsOf(value).toSorted((a, b) => (a.layer < b.layer ? -1 : 1))
  const images = [
    ...apps.map(app => ({ app, image: app.target?.image, isIncoming: false })),
    ...apps.map(app => ({ app, image: isOver(app.phase) ? undefined : app.terms?.image, isIncoming: true })),
  ].filter(({ image }) => image !== undefined)
  const manifests = await Promise.all(images.map(({ image }) => manifest(image!, signal).catch(() => undefined)))
  const routes: Route[] = []
  let ingress: Ingress | undefined
  for (const [at, { app, isIncoming }] of images.entries()) {
    const release = manifests[at]?.release
    if (release === undefined) continue
    const [declared, owner] = [declaredBy(release), { app: app.layer, generation: app.generation }]
    routes.push(...declared.domains.map(domain => ({ ...domain, ...owner, isIncoming })))
    if (declared.ingress !== undefined)
      ingress ??= { ...owner, settings: declared.ingress, version: release.secrets[settings.INGRESS_SECRET] }
  }
  return { routes, ingress, isComplete: !manifests.includes(undefined) }
}

/** Chooses one route for each URL. While a rollout moves a URL to another service of its app, both get its requests. */
export function activeRoutes(routes: readonly Route[]): Route[] {
  const chosen = new Map<string, Route>()
  for (const route of routes) {
    const url = settings.domainText(route)
    const earlier = chosen.get(url)
    if (earlier === undefined) chosen.set(url, route)
    else if (earlier.app === route.app && earlier.service !== route.service && !earlier.service.includes('.'))
      chosen.set(url, { ...earlier, service: `${earlier.service}._or.${route.service}` })
  }
  return [...chosen.values()]
}

// Reports each URL of an app, and why it does not serve yet.
import type { MemberSnapshot } from '../../../membership/index.ts'
import { type AppView, type DomainView, isReachable, millis, settings } from '../../../protocol/index.ts'
import type { LedgerValue } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { CertificateState } from '../../host/ingress/index.ts'
import type { IngressRunner } from './runner.ts'
import { activeRoutes, type ManifestSource, readSites, type Sites } from './sites.ts'

/** How many hosts of the ingress are asked. */
const MAX_ASKED = 16
const MANIFEST_TIMEOUT_MS = 2_000

interface DomainSources {
  readonly ingress: Pick<IngressRunner, 'states'>
  readonly value: LedgerValue
  /** The members of the group. */
  readonly members: readonly MemberSnapshot[]
  readonly manifest: ManifestSource
}

type Views = Pick<AppView, 'domains' | 'isIngress'>

/** Returns a function that describes one app. It reads the group's releases only once. */
export function domainViews(sources: DomainSources, signal: AbortSignal): (app: string) => Promise<Views> {
  let reading: Promise<Sites> | undefined
  return async app => {
    reading ??= readSites(sources.value, sources.manifest, timeLimit(MANIFEST_TIMEOUT_MS, signal))
    const sites = await reading
    const domains = await domainsOf(app, sites, sources, signal)
    return { ...(domains.length > 0 && { domains }), ...(sites.ingress?.app === app && { isIngress: true }) }
  }
}

async function domainsOf(
  app: string,
  sites: Sites,
  sources: DomainSources,
  signal: AbortSignal,
): Promise<DomainView[]> {
  const { routes, ingress } = sites
  const own = activeRoutes(routes.filter(route => route.app === app))
  if (own.length === 0) return []
  const hosts = sources.members.filter(
    host =>
      isReachable(host) &&
      host.layers.some(({ layer, health, completed }) => layer === ingress?.app && health === 'passing' && !completed),
  )
  const asked = own.map(({ name, service }) => ({ name, service }))
  const ask = async ({ id, name }: MemberSnapshot): Promise<Answer[]> =>
    sources.ingress.states(id, asked, signal).then(
      states => [{ host: name, states }],
      () => [],
    )
  const answers = (await Promise.all(hosts.slice(0, MAX_ASKED).map(ask))).flat()
  const port = ingress === undefined || ingress.settings.httpsPort === 443 ? '' : `:${ingress.settings.httpsPort}`
  return own.map((route, at) => {
    const owner = routes.find(each => settings.domainText(each) === settings.domainText(route))!.app
    const problem =
      owner === app
        ? ingressProblem(sites, hosts.length, answers.length)
        : `app ${owner} has this URL too, and gets its requests; remove it from one of them`
    const verdict = problem === undefined ? verdictOf(answers, at) : ({ state: 'failing', problem } as const)
    return { url: `https://${route.name}${port}${route.path}`, ...verdict }
  })
}

interface Answer {
  readonly host: string
  readonly states: readonly CertificateState[]
}

function ingressProblem({ ingress }: Sites, healthy: number, answered: number): string | undefined {
  if (ingress === undefined) return 'the group has no ingress; deploy the app again to add one'
  if (healthy === 0) return `the ingress is healthy on no host; see "fleetctl status ${ingress.app}"`
  return answered === 0 ? 'no host of the ingress answers; see "fleetctl members"' : undefined
}

function verdictOf(answers: readonly Answer[], at: number): Omit<DomainView, 'url'> {
  const states = answers.flatMap(({ host, states }) => (states[at] === undefined ? [] : { host, ...states[at] }))
  const ends = states.flatMap(({ expires }) => expires ?? [])
  const expiry = ends.length === 0 ? {} : { expires: millis(Math.floor(Math.min(...ends))) }
  const where = (some: typeof states): string =>
    some.length === states.length ? '' : `on ${some.map(({ host }) => host).join(', ')}, `
  const failing = states.filter(({ problem }) => problem !== null)
  if (failing.length > 0) return { state: 'failing', ...expiry, problem: where(failing) + failing[0]!.problem }
  const pending = states.filter(({ expires }) => expires === null)
  return pending.length === 0
    ? { state: 'ready', ...expiry, problem: null }
    : { state: 'pending', ...expiry, problem: `${where(pending)}it is waiting for its first certificate` }
}

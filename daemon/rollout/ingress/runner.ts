// Keeps this host's certificates and routes in step with its group's ledger. Every host that holds the ingress's secret
// does this, so certificates outlive the hosts of the ingress, and a new one of those has them when Caddy starts.
import * as z from 'zod'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { capabilitiesOf, isReachable, type NodeId, settings, toFleetError } from '../../../protocol/index.ts'
import type { LedgerValue } from '../../../rollout/index.ts'
import { everySeconds } from '../../base/every.ts'
import { timeLimit, withDeadline } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import {
  type CertificateState,
  type Certificates,
  certificateStateSchema,
  type IngressDirectory,
  issuerOf,
  type Order,
  openCertificates,
  ownCertificate,
  Prober,
  stateOf,
  type Wanted,
} from '../../host/ingress/index.ts'
import type { Secrets } from '../../host/secrets/index.ts'
import type { Network } from '../../network/index.ts'
import { defineRpc, message } from '../../network/rpc/define.ts'
import { activeRoutes, type Ingress, type ManifestSource, type Route, readSites } from './sites.ts'

const TIMEOUT_MS = 4_000
const MAX_MESSAGE = 256 * 1024
const PENDING: CertificateState = { expires: null, problem: null }

const askedSchema = z.object({ name: z.string().max(253), service: z.string().max(253) })
type Asked = z.infer<typeof askedSchema>

const STATES = defineRpc('domain-states', {
  request: message(z.array(askedSchema).max(2 * settings.MAX_DOMAINS), MAX_MESSAGE),
  response: message(z.array(certificateStateSchema).max(2 * settings.MAX_DOMAINS), MAX_MESSAGE),
})

export interface IngressRunner {
  /** Asks a host whether its Caddy can serve these routes. */
  states(node: NodeId, routes: readonly Asked[], signal: AbortSignal): Promise<readonly CertificateState[]>
  /** When each certificate that this host has ends. */
  expiries(): { readonly app: string; readonly name: string; readonly at: number }[]
  /** The names whose certificate is missing or about to expire. Empty unless this host runs the ingress. */
  certificateProblems(): { readonly name: string; readonly problem: string }[]
  /** Call when a ledger has changed. */
  changed(): void
  start(): void
  stop(): Promise<void>
}

export interface RunnerInit {
  readonly network: Network
  readonly files: IngressDirectory
  readonly secrets: Pick<Secrets, 'stored'>
  readonly manifest: ManifestSource
  /** The FLEET_ variables of this host. */
  variables(): Promise<Record<string, string>>
  /** The last known ledger of this host's group. */
  value(): LedgerValue | undefined
}

/** What a host has for one name. `wanted` is absent for a certificate that an operator brought. */
interface Holding extends CertificateState {
  readonly pem?: string | undefined
  readonly wanted?: Wanted<Order>
}

export async function createIngressRunner(node: NodeContext, init: RunnerInit): Promise<IngressRunner> {
  const { directory, fleetClock, random, log } = node
  const { network, secrets } = init
  const takesPart = (member: MemberSnapshot): boolean =>
    isReachable(member) && member.class !== 'intermittent' && capabilitiesOf(member).servesDomains
  const group = (): readonly MemberSnapshot[] => directory.inGroup(node.labels().group)
  const certificates = await openCertificates({
    dataDir: node.dataDir.path,
    network,
    secrets,
    hosts: () => [...new Set([network.self, ...group().flatMap(member => (takesPart(member) ? member.id : []))])],
    knowsGroup: () => init.value()?.voters.every(voter => directory.find(voter) !== undefined) === true,
    now: fleetClock.now,
    random,
    log,
  })
  return new Runner(node, init, certificates)
}

class Runner implements IngressRunner {
  private readonly stopped = new AbortController()
  private holdings = new Map<string, Holding>()
  private routes: readonly Route[] = []
  private ingress: Ingress | undefined
  private readonly prober = new Prober()
  private hadSecret = false
  private written = ''
  private diskProblem: string | undefined
  private running: Promise<void> | undefined
  private cancel: (() => void) | undefined

  constructor(
    private readonly node: NodeContext,
    private readonly init: RunnerInit,
    private readonly certificates: Certificates<Order>,
  ) {
    STATES.serve(init.network, routes => this.ownStates(routes))
  }

  async states(node: NodeId, routes: readonly Asked[], signal: AbortSignal): Promise<readonly CertificateState[]> {
    const { network } = this.init
    return node === network.self
      ? this.ownStates(routes)
      : STATES.call(network, node, [...routes], timeLimit(TIMEOUT_MS, signal))
  }

  expiries(): ReturnType<IngressRunner['expiries']> {
    return [...this.holdings].flatMap(([name, { expires }]) => {
      const apps = new Set(this.routes.flatMap(route => (route.name === name ? route.app : [])))
      return expires === null ? [] : [...apps].map(app => ({ app, name, at: expires }))
    })
  }

  certificateProblems(): { name: string; problem: string }[] {
    const { directory, network } = this.node
    const failing = [...this.holdings].flatMap(([name, { problem }]) => (problem === null ? [] : { name, problem }))
    const isServing = (): boolean =>
      directory.find(network.self)?.layers.some(({ layer }) => layer === this.ingress?.app) === true
    return failing.length > 0 && isServing() ? failing : []
  }

  start(): void {
    this.cancel = everySeconds(1, () => this.changed())
  }

  changed(): void {
    if (this.cancel === undefined || this.running !== undefined || this.stopped.signal.aborted) return
    const hasSecret = this.init.secrets.stored(settings.INGRESS_SECRET) !== undefined
    // A group that never had an ingress pays only for this lookup.
    if (!hasSecret && !this.hadSecret) return
    this.hadSecret = hasSecret
    this.running = (hasSecret ? this.update() : this.forget())
      .catch(error => this.node.log.error({ err: error }, "cannot update the group's domains"))
      .finally(() => {
        this.running = undefined
      })
  }

  async stop(): Promise<void> {
    this.cancel?.()
    this.stopped.abort()
    await this.running
    await this.certificates.stop()
  }

  private ownStates(asked: readonly Asked[]): Promise<CertificateState[]> {
    return Promise.all(
      asked.map(async route => {
        const { expires, problem } = this.holdings.get(route.name) ?? PENDING
        const known = this.diskProblem ?? problem
        return { expires, problem: known ?? (expires === null ? null : ((await this.routeProblem(route)) ?? null)) }
      }),
    )
  }

  private async routeProblem({ name, service }: Asked): Promise<string | undefined> {
    const { ingress } = this
    if (ingress === undefined || !this.routes.some(route => route.name === name && route.service === service))
      return undefined
    const variables = await this.init.variables()
    const bind = ingress.settings.bind && settings.expand(ingress.settings.bind, variable => variables[variable])
    const probe = { ...ingress.settings, bind, app: ingress.app, group: this.node.labels().group }
    return this.prober.problem(probe, name, service)
  }

  /** The secret was removed, or this host has moved to another group. */
  private async forget(): Promise<void> {
    this.holdings = new Map()
    await this.write([], new Map(), true)
    await this.certificates.clear()
  }

  private async update(): Promise<void> {
    const { directory, labels } = this.node
    const value = this.init.value()
    if (value === undefined) return
    const sites = await withDeadline(this.stopped.signal, TIMEOUT_MS, signal =>
      readSites(value, this.init.manifest, signal),
    )
    const { ingress, isComplete } = sites
    if (this.stopped.signal.aborted) return
    if (ingress === undefined) return isComplete ? this.write([], new Map(), true) : undefined
    const routes = activeRoutes(sites.routes)
    const isAnswered = directory
      .inGroup(labels().group)
      .some(
        host =>
          isReachable(host) &&
          host.layers.some(each => each.layer === ingress.app && each.health === 'passing' && !each.completed),
      )
    // The route for the whole domain chooses its certificate.
    const byName = new Map(routes.toSorted((a, b) => b.path.length - a.path.length).map(route => [route.name, route]))
    const holdings = new Map([...byName].map(([name, route]) => [name, this.holdingFor(route, ingress, isAnswered)]))
    this.certificates.maintain([...holdings.values()].flatMap(({ wanted }) => wanted ?? []))
    await this.write(routes, holdings, isComplete)
    this.holdings = holdings
    this.routes = routes
    this.ingress = ingress
  }

  private holdingFor({ name, certificate, generation }: Route, ingress: Ingress, isAnswered: boolean): Holding {
    const { secrets } = this.init
    const now = this.node.fleetClock.now()
    if (certificate !== undefined && certificate !== 'private')
      return ownCertificate({ name, secret: certificate }, secrets.stored(certificate), now)
    const { version } = ingress
    const secret = version && secrets.stored(settings.INGRESS_SECRET, version)
    if (version === undefined || secret === undefined) return PENDING
    const order = { name, secret, version, acme: certificate === 'private' ? undefined : ingress.settings.acme }
    const wanted = {
      name,
      issuer: issuerOf(order),
      generation: Math.max(generation, ingress.generation),
      canOrder: isAnswered || order.acme === undefined,
      order,
    }
    const entry = this.certificates.entry(wanted)
    return { ...stateOf(entry, now), pem: entry.certificate?.pem, wanted }
  }

  private async write(all: readonly Route[], holdings: Map<string, Holding>, isComplete: boolean): Promise<void> {
    const routes = all.map(({ name, path, service }) => ({ name, path, service }))
    const certificates = [...holdings].map(([name, { pem }]) => [name, pem] as const)
    const chain = [...holdings.values()].find(({ wanted, pem }) => pem && wanted && !wanted.order.acme)?.pem
    const root = chain?.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n/g)?.at(-1)
    const { files } = this.init
    const content = JSON.stringify([routes, certificates, isComplete])
    if (content === this.written && (routes.length === 0 || (await files.hasRoutes()))) return
    try {
      await files.update({ routes, certificates: new Map(certificates), root, isComplete })
      this.written = content
      this.diskProblem = undefined
    } catch (error) {
      if (this.diskProblem === undefined) this.node.log.error({ err: error }, "cannot write the ingress's files")
      this.diskProblem = `its routes and certificates cannot be written: ${toFleetError(error).message}`.slice(0, 1024)
    }
  }
}

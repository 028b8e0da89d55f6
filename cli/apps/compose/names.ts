// Rewrites references between services. Compose resolves service names on a private network, whereas fleetd needs a
// name in the fleet's DNS and a published port.
import { escapeRegExp, WORD_BREAK } from './credentials.ts'
import { hostPortOf, isLoopback, isOnAllAddresses } from './ports.ts'
import type { Service, Setting } from './service.ts'
import { portOfScheme } from './software.ts'

const OWN_ADDRESS = '${FLEET_ADDRESS}'
const FIRST_SPARE_PORT = 10_000

const HOST_VARIABLE = /(HOST|HOSTNAME|SERVER|ADDR|ADDRESS|ADDRESSE|ENDPOINT|UPSTREAM|URL|URI)S?$/i
const OTHER_VARIABLE = /(USER|NAME|DB|DATABASE|DRIVER|CONNECTION|CLIENT|DIALECT|ENGINE|TYPE|ADAPTER|VENDOR)$/i
const BEFORE_URL_HOST = /([a-z][a-z0-9+.-]*):\/\/(?:[^\s/]*@)?(?:[^\s/@]*,)?$/i
const BEFORE_HOST = /(?:(?:host|hostname|server|addr|address|data source)=(?:tcp:)?|\s(?:-h|--[\w-]*host)\s)$/i
/**
 * Matches the text after a service name if the name is not used as a host name, but as a URL's scheme or user, or as
 * part of an email address.
 */
const AFTER_OTHER = /^(?:[\w+:]*:\/\/|[^\s/,]*@)/

export const dnsName = ({ label }: Service): string => `${label}.service.\${FLEET_GROUP}.fleet`

/** An occurrence of service `to`'s name in a setting of service `from`. */
interface Mention {
  readonly from: Service
  readonly to: Service
  /** The environment variable whose value mentions the service name, or undefined if the mention is in a command. */
  readonly variable: string | undefined
  readonly before: string
  readonly port: number | undefined
  readonly after: string
}

/**
 * How a service name is used. `address`: a port may follow the name. `host`: the port is configured separately, or is
 * the client's default.
 */
type Reading = { readonly kind: 'address' | 'host'; readonly port: number | undefined } | 'unsure' | 'unrelated'

function readMention({ from, to, variable, before, port, after }: Mention): Reading {
  if (AFTER_OTHER.test(after)) return 'unrelated'
  const scheme = BEFORE_URL_HOST.exec(before)?.[1]
  if (scheme !== undefined) return { kind: 'address', port: port ?? portOfScheme(scheme) }
  if (/[/@]$/.test(before)) return 'unrelated'
  const isHostVariable = HOST_VARIABLE.test(variable ?? '') && !/VHOST$/i.test(variable ?? '')
  // A small number after the colon may be an image tag instead of a port, as in postgres:16.
  if (port !== undefined)
    return isHostVariable || port >= 1024 || [80, 443, ...to.listens].includes(port)
      ? { kind: 'address', port }
      : 'unsure'
  if (BEFORE_HOST.test(before)) {
    const given = /^,(\d+)/.exec(after) ?? /(?:\bport=|\s(?:-p|-P|--port)[\s=])(\d+)/i.exec(`${before} ${after}`)
    return { kind: 'host', port: given ? Number(given[1]) : undefined }
  }
  if (!/(^|[\s,])$/.test(before) || !/^($|[\s,])/.test(after)) return 'unrelated'
  if (variable === undefined) return before !== '' && from.dependsOn.has(to.name) ? 'unsure' : 'unrelated'
  if (isHostVariable) return { kind: 'host', port: Number(from.env.get(portVariable(variable))?.text) || undefined }
  return OTHER_VARIABLE.test(variable) || from === to || /\s/.test(before + after) ? 'unrelated' : 'unsure'
}

const portVariable = (hostVariable: string): string =>
  hostVariable.replace(HOST_VARIABLE, word => (word === word.toLowerCase() ? 'port' : 'PORT'))

/** Returns the services by host name, covering every name and alias that `from` can resolve under Compose. */
function hostNames(services: readonly Service[], from: Service): Map<string, Service> {
  const names = new Map<string, Service>()
  for (const service of services) {
    const { field } = service
    const aliases = (field.get('networks')?.entries() ?? []).flatMap(
      ([, network]) => network.get('aliases')?.items() ?? [],
    )
    for (const alias of [field.get('container_name'), field.get('hostname'), ...aliases])
      if (alias?.text()) names.set(alias.text(), service)
  }
  for (const service of services) names.set(service.name, service)
  for (const link of from.field.get('links')?.items() ?? []) {
    const [name = '', alias = name] = link.text().split(':')
    if (names.has(name)) names.set(alias, names.get(name)!)
  }
  return names
}

/** Rewrites references to other services, and publishes the ports used. Flags ambiguous references for review. */
export function connect(services: readonly Service[]): void {
  for (const from of services) {
    const names = hostNames(services, from)
    const commands = [from.command, from.check].flatMap(each => (each ? [[undefined, each] as const] : []))
    for (const [variable, setting] of [...from.env, ...commands]) {
      setting.text = rewrite(setting.text, names, mention => {
        const address = resolve(services, { ...mention, from, variable }, setting)
        if (address !== undefined) from.uses.add(mention.to)
        return address
      })
      if (/host\.(docker|containers)\.internal/.test(setting.text))
        setting.field.review(
          `the value refers to the machine that runs Compose; for the address of the app's host, write ${OWN_ADDRESS}`,
        )
    }
    for (const [name, field] of from.dependsOn) {
      const to = names.get(name)
      if (to === undefined || from.uses.has(to) || to.leftOut !== undefined) continue
      if (to.listens.length === 1) publish(services, from, to, { kind: 'host', port: undefined })
      field.review(
        `no setting of this service mentions ${name}; if the app connects to ${name}, use ${dnsName(to)} in its code or configuration` +
          (to.listens.length === 1 ? '' : `; also publish a port of ${name}, and list it under run.services`),
      )
    }
  }
}

function rewrite(
  text: string,
  names: ReadonlyMap<string, Service>,
  addressOf: (mention: Omit<Mention, 'from' | 'variable'>) => string | undefined,
): string {
  const pattern = `(?<![\\w.$\\0-])(${[...names.keys()].map(escapeRegExp).join('|')})(?::(\\d{1,5}))?(?![\\w.\\0-])`
  return text.replaceAll(new RegExp(pattern, 'g'), (whole, name: string, port: string | undefined, at: number) => {
    const near = (part: string): string => part.replaceAll(WORD_BREAK, ' ')
    const [before, after] = [near(text.slice(Math.max(0, at - 512), at)), near(text.slice(at + whole.length, at + 512))]
    return addressOf({ to: names.get(name)!, before, after, port: port ? Number(port) : undefined }) ?? whole
  })
}

/** Returns the replacement for a mentioned service name and port, or undefined to leave them unchanged. */
function resolve(services: readonly Service[], mention: Mention, setting: Setting): string | undefined {
  const { from, to } = mention
  const reading = readMention(mention)
  if (reading === 'unrelated') return undefined
  const withPort = (host: string, port: number | undefined): string => (port === undefined ? host : `${host}:${port}`)
  // A service's own health check must use loopback, because the service only appears in DNS after its checks pass.
  if (reading !== 'unsure' && from === to && setting === from.check) return withPort('127.0.0.1', mention.port)
  if (reading === 'unsure' || from === to)
    return setting.field.review(`if "${to.name}" is used as a host name in this value, write ${dnsName(to)} instead`)
  const port = publish(services, from, to, reading)
  return withPort(dnsName(to), reading.kind === 'address' && port !== reading.port ? port : mention.port)
}

/** Makes a port of `to` reachable from other hosts. Returns the port to connect to, if it is known. */
function publish(services: readonly Service[], from: Service, to: Service, reading: Exclude<Reading, string>) {
  const inside = reading.port ?? (to.listens.length === 1 ? to.listens[0] : undefined)
  if (inside === undefined || inside < 1 || inside > 65_535)
    return to.field.review(
      `${from.name} connects to this service on an unknown port; add the port to run.ports and run.services`,
    )
  const candidates = to.ports.filter(each => isOnAllAddresses(each) || each.address === OWN_ADDRESS)
  const open = candidates.flatMap(each => hostPortOf(each, inside) ?? [])
  const port =
    open.find(each => each === inside) ??
    (reading.kind === 'address' ? open[0] : undefined) ??
    addPort(services, to, inside, reading.kind === 'address')
  to.servicePort ??= port
  to.field.review(
    `this service is published on port ${port} of its host for other services to use; the whole network can reach it, so ` +
      'protect the service with a password, or restrict the port with a firewall in front of the host',
  )
  return port
}

function addPort(services: readonly Service[], to: Service, inside: number, mayDiffer: boolean): number {
  const userOf = (port: number): Service | undefined =>
    services.find(each =>
      each.ports.some(
        ({ published = '', target, protocol }) =>
          !(each === to && target === `${inside}`) && hostPortOf({ published, target: published, protocol }, port),
      ),
    )
  let port = inside
  if (mayDiffer && userOf(port)) for (port = FIRST_SPARE_PORT + (inside % FIRST_SPARE_PORT); userOf(port); ) port += 1
  const rival = userOf(port)
  if (rival !== undefined)
    to.field.review(
      `${rival.name} also uses host port ${port}; change one service's port, or give the services different placement.hosts`,
    )
  const added = { address: OWN_ADDRESS, published: `${port}`, target: `${inside}` }
  // Replace any loopback mapping of this port. On an offline host FLEET_ADDRESS is the loopback address, so the old and
  // new mappings would collide.
  const local = to.ports.findIndex(each => isLoopback(each) && each.published === added.published && !each.protocol)
  if (local >= 0)
    to.field.review(
      `port ${port} was published on loopback only, but is now published on the host's address so that other services can reach it`,
    )
  to.ports.splice(local >= 0 ? local : to.ports.length, 1, added)
  return port
}

// Infers from run settings which TCP ports a program uses on the host. Callers must first expand any variables in the
// settings.
import { type CheckConfig, type RunSettings, splitHostPort } from '../../../../protocol/index.ts'
import type { Workload } from '../workload.ts'

export interface PortUser extends Pick<Workload, 'runtime' | 'run'> {
  /** The value of FLEET_PORT. */
  readonly ownPort?: number | undefined
}

export interface Endpoint {
  readonly host: string
  readonly port: number
}

interface Published {
  /** The host address that the ports are published on. Empty means all addresses. */
  readonly host: string
  readonly first: number
  readonly last: number
}

const PUBLISHED_TCP = /^(?:\[?(.*?)\]?:)?(\d+)(?:-(\d+))?:[\d-]+(?:\/tcp)?$/i
const WILDCARDS = ['', '0.0.0.0', '::']

/** Returns the host and port that a check connects to, or undefined for an `exec` check. */
export function endpointOf({ http, tcp }: CheckConfig): Endpoint | undefined {
  if (tcp !== undefined) return splitHostPort(tcp)
  if (http === undefined || !URL.canParse(http)) return undefined
  const { hostname, port, protocol } = new URL(http)
  return { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port || (protocol === 'https:' ? 443 : 80)) }
}

const hostOf = (host: string): string => (host === 'localhost' ? '127.0.0.1' : host)
export const overlap = (a: string, b: string): boolean =>
  WILDCARDS.includes(a) || WILDCARDS.includes(b) || hostOf(a) === hostOf(b)

function publishedBy({ runtime, run }: PortUser): Published[] {
  return (runtime === 'container' ? run.ports : []).flatMap(text => {
    const [, host = '', first, last = first] = PUBLISHED_TCP.exec(text) ?? []
    // Skip a host port range that maps to a single container port, because the engine picks any free port in it.
    const isChoice = last !== first && !/:\d+-\d+(\/tcp)?$/i.test(text)
    return first === undefined || isChoice ? [] : [{ host, first: Number(first), last: Number(last) }]
  })
}

/** Whether the program is configured to listen on this endpoint, by a published port, PORT or FLEET_PORT. */
export function binds(user: PortUser, { host, port }: Endpoint): boolean {
  if (user.runtime === 'process') return user.run.env.PORT === `${port}` || user.ownPort === port
  return publishedBy(user).some(each => port >= each.first && port <= each.last && overlap(each.host, host))
}

const offers = ({ services }: RunSettings, port: number): boolean =>
  Object.values(services).some(service => service.port === port && service.protocol !== 'udp')

/**
 * Whether a declared service or the command line (`--port 80`, `-b :80`) names the port. This does not prove that the
 * program listens there, because the port may belong to a proxy.
 */
export function mentions({ run }: PortUser, port: number): boolean {
  const command = [run.command ?? []].flat().join(' ')
  return offers(run, port) || new RegExp(`[\\s=]((0\\.0\\.0\\.0|\\[::\\])?:)?${port}(\\s|$)`).test(command)
}

/** Finds a port that two programs would conflict over. `isLocal` tells whether a check's host is this machine. */
export function sharedPort(a: PortUser, b: PortUser, isLocal: (host: string) => boolean): number | undefined {
  const checkedBy = (user: PortUser) =>
    (user.runtime === 'container' && user.run.network === 'private' ? [] : user.run.checks).flatMap(check => {
      const endpoint = endpointOf(check)
      return endpoint !== undefined && isLocal(endpoint.host) ? [{ ...endpoint, url: check.http }] : []
    })
  // Assume that an app listens on the port in its PORT variable only if one of its health checks uses that port too.
  // The variable alone proves little, because several apps often get the same variables.
  const boundBy = (user: PortUser): Published[] => [
    ...publishedBy(user),
    ...checkedBy(user).flatMap(each => (binds(user, each) ? [{ ...each, first: each.port, last: each.port }] : [])),
  ]
  for (const one of boundBy(a))
    for (const other of boundBy(b))
      if (overlap(one.host, other.host) && one.first <= other.last && other.first <= one.last)
        return Math.max(one.first, other.first)
  // Two services may share a proxy's port, so they conflict only if their checks also use the same URL.
  const declaredBy = (user: PortUser) =>
    checkedBy(user).filter(each => each.url !== undefined && (binds(user, each) || offers(user.run, each.port)))
  return declaredBy(a).find(({ url }) => declaredBy(b).some(other => other.url === url))?.port
}

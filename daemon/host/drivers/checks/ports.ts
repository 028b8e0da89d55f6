// What run settings say about the TCP ports of the host. Their variables must be expanded.
import { type CheckConfig, type RunSettings, splitHostPort } from '../../../../protocol/index.ts'
import type { Workload } from '../workload.ts'

export type PortUser = Pick<Workload, 'runtime' | 'run'>

export interface Endpoint {
  readonly host: string
  readonly port: number
}

interface Published {
  /** Empty: every address. */
  readonly host: string
  readonly first: number
  readonly last: number
}

const PUBLISHED_TCP = /^(?:\[?(.*?)\]?:)?(\d+)(?:-(\d+))?:[\d-]+(?:\/tcp)?$/i
const WILDCARDS = ['', '0.0.0.0', '::']

/** Undefined for an `exec` check. */
export function endpointOf({ http, tcp }: CheckConfig): Endpoint | undefined {
  if (tcp !== undefined) return splitHostPort(tcp)
  if (http === undefined || !URL.canParse(http)) return undefined
  const { hostname, port, protocol } = new URL(http)
  return { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port || (protocol === 'https:' ? 443 : 80)) }
}

const hostOf = (host: string): string => (host === 'localhost' ? '127.0.0.1' : host)
const overlap = (a: string, b: string): boolean =>
  WILDCARDS.includes(a) || WILDCARDS.includes(b) || hostOf(a) === hostOf(b)

function publishedBy({ runtime, run }: PortUser): Published[] {
  return (runtime === 'container' ? run.ports : []).flatMap(text => {
    const [, host = '', first, last = first] = PUBLISHED_TCP.exec(text) ?? []
    // From a range for a single port of the container, the engine picks one that is free.
    const isChoice = last !== first && !/:\d+-\d+(\/tcp)?$/i.test(text)
    return first === undefined || isChoice ? [] : [{ host, first: Number(first), last: Number(last) }]
  })
}

/** Whether the settings say that the program itself listens there: by a published port, or by the variable PORT. */
export function binds(user: PortUser, { host, port }: Endpoint): boolean {
  if (user.runtime === 'process') return user.run.env.PORT === `${port}`
  return publishedBy(user).some(each => port >= each.first && port <= each.last && overlap(each.host, host))
}

const offers = ({ services }: RunSettings, port: number): boolean =>
  Object.values(services).some(service => service.port === port && service.protocol !== 'udp')

/** Whether the port is that of a service, or is in the command as in `--port 80` or `-b :80`. A proxy may hold it. */
export function mentions({ run }: PortUser, port: number): boolean {
  const command = [run.command ?? []].flat().join(' ')
  return offers(run, port) || new RegExp(`[\\s=]((0\\.0\\.0\\.0|\\[::\\])?:)?${port}(\\s|$)`).test(command)
}

/** A port that both programs need for themselves. `isLocal` tells whether a check's host is this one. */
export function sharedPort(a: PortUser, b: PortUser, isLocal: (host: string) => boolean): number | undefined {
  const checkedBy = (user: PortUser) =>
    user.run.checks.flatMap(check => {
      const endpoint = endpointOf(check)
      return endpoint !== undefined && isLocal(endpoint.host) ? [{ ...endpoint, url: check.http }] : []
    })
  // Apps often share their environment, so PORT counts only where a check confirms it.
  const boundBy = (user: PortUser): Published[] => [
    ...publishedBy(user),
    ...checkedBy(user).flatMap(each => (binds(user, each) ? [{ ...each, first: each.port, last: each.port }] : [])),
  ]
  for (const one of boundBy(a))
    for (const other of boundBy(b))
      if (overlap(one.host, other.host) && one.first <= other.last && other.first <= one.last)
        return Math.max(one.first, other.first)
  // Services may share a proxy's port, but then their checks must tell them apart.
  const declaredBy = (user: PortUser) =>
    checkedBy(user).filter(each => each.url !== undefined && (binds(user, each) || offers(user.run, each.port)))
  return declaredBy(a).find(({ url }) => declaredBy(b).some(other => other.url === url))?.port
}

// Infers from run settings which ports a program uses on the host. Callers must first expand any variables in the
// settings.
import { type CheckConfig, type RunSettings, splitHostPort } from '../../../../protocol/index.ts'
import { addressesOverlap, commonPort, type PortClaim } from '../../../../rollout/index.ts'
import type { Workload } from '../workload.ts'

export interface PortUser extends Pick<Workload, 'runtime' | 'run'> {
  /** The value of FLEET_PORT. */
  readonly ownPort?: number | undefined
}

export interface Endpoint {
  readonly host: string
  readonly port: number
}

const PUBLISHED = /^(?:\[?(.*?)\]?:)?(\d+)(?:-(\d+))?:([\d-]+)(?:\/(\w+))?$/

/** Returns the host and port that a check connects to, or undefined for an `exec` check. */
export function endpointOf({ http, tcp }: CheckConfig): Endpoint | undefined {
  if (tcp !== undefined) return splitHostPort(tcp)
  if (http === undefined || !URL.canParse(http)) return undefined
  const { hostname, port, protocol } = new URL(http)
  return { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port || (protocol === 'https:' ? 443 : 80)) }
}

export const overlap: (a: string, b: string) => boolean = addressesOverlap

function publishedBy({ runtime, run }: PortUser): PortClaim[] {
  return (runtime === 'container' ? run.ports : []).flatMap(text => {
    const [, host = '', first, last = first, inside, protocol = 'tcp'] = PUBLISHED.exec(text.toLowerCase()) ?? []
    // Skip a host port range that maps to a single container port, because the engine picks any free port in it.
    const isChoice = last !== first && !inside?.includes('-')
    return first === undefined || isChoice ? [] : [{ protocol, host, first: Number(first), last: Number(last) }]
  })
}

const claimOf = ({ host, port }: Endpoint): PortClaim => ({ protocol: 'tcp', host, first: port, last: port })

/** Whether the program is configured to listen on this endpoint, by a published port, PORT or FLEET_PORT. */
export function binds(user: PortUser, { host, port }: Endpoint): boolean {
  if (user.runtime === 'process') return user.run.env.PORT === `${port}` || user.ownPort === port
  return commonPort(publishedBy(user), [claimOf({ host, port })]) !== undefined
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

/** Tells whether a check's host is the machine that runs the program. */
type IsLocal = (host: string) => boolean

const checkedBy = ({ run, runtime }: PortUser, isLocal: IsLocal): (Endpoint & { url: string | undefined })[] =>
  // A private container's checks go to its own address.
  (runtime === 'container' && run.network === 'private' && run.networkMode !== 'host' ? [] : run.checks).flatMap(
    check => {
      const endpoint = endpointOf(check)
      return endpoint !== undefined && isLocal(endpoint.host) ? [{ ...endpoint, url: check.http }] : []
    },
  )

/**
 * Lists the ports that a program is certain to bind. The port in its PORT variable counts only if one of its health
 * checks uses that port too. The variable alone proves little, because several apps often get the same variables.
 */
export const boundBy = (user: PortUser, isLocal: IsLocal): PortClaim[] => [
  ...publishedBy(user),
  ...checkedBy(user, isLocal).flatMap(each => (binds(user, each) ? [claimOf(each)] : [])),
]

/** Finds a port that two programs would conflict over. */
export function sharedPort(a: PortUser, b: PortUser, isLocal: IsLocal): number | undefined {
  const common = commonPort(boundBy(a, isLocal), boundBy(b, isLocal))
  if (common !== undefined) return common.port
  // Two services may share a proxy's port, so they conflict only if their checks also use the same URL.
  const declaredBy = (user: PortUser) =>
    checkedBy(user, isLocal).filter(
      each => each.url !== undefined && (binds(user, each) || offers(user.run, each.port)),
    )
  return declaredBy(a).find(({ url }) => declaredBy(b).some(other => other.url === url))?.port
}

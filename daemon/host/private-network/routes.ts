// The host's routes, and the addresses that fleetd gives it.
import { writeFile } from 'node:fs/promises'
import { networkInterfaces } from 'node:os'
import { ipText, parseSubnet, type Subnet, subnetText } from '../../../protocol/input/ipv4.ts'
import { blockAt } from './addresses.ts'
import { WIREGUARD_INTERFACE } from './rules.ts'
import { runTool } from './tools.ts'

/** Tells fleetd's routes from the others. */
const PROTOCOL = '194'
const LABEL = 'lo:fleetd'
/** A route for more addresses than this is a default route, such as the two halves that a VPN adds. */
const MAX_SPECIFIC = 2 ** 24

interface Route {
  readonly type?: string
  readonly dst: string
  readonly dev?: string
  readonly protocol?: string
  readonly prefsrc?: string
}

const listRoutes = async (): Promise<Route[]> =>
  JSON.parse(await runTool('ip', ['-4', '-j', 'route', 'show', 'table', 'all']))

/** Lists the routes that fleetd has not made, and that it must not hide. */
export async function otherRoutes(): Promise<Subnet[]> {
  const routes = (await listRoutes()).filter(({ type, protocol }) => type === undefined && protocol !== PROTOCOL)
  return routes.flatMap(({ dst }) => parseSubnet(dst) ?? []).filter(({ size }) => size <= MAX_SPECIFIC)
}

/** Returns the MTU of the interface with the default route. */
export async function uplinkMtu(): Promise<number | undefined> {
  const dev = (await listRoutes()).find(({ dst }) => dst === 'default')?.dev
  return dev === undefined ? undefined : JSON.parse(await runTool('ip', ['-j', 'link', 'show', 'dev', dev]))[0]?.mtu
}

export interface Routing {
  /** The first is the source of the host's own connections. */
  readonly addresses: readonly number[]
  readonly names: Subnet
  readonly ownBlocks: readonly number[]
  readonly peerBlocks: readonly number[]
}

/** Adds and removes fleetd's addresses and routes. Without `routing`, removes them all. */
export async function applyRouting(routing: Routing | undefined): Promise<void> {
  const addresses = routing?.addresses.map(ipText) ?? []
  const via = (subnet: Subnet, dev: string): string => `${subnetText(subnet)} dev ${dev} src ${addresses[0]}`
  const wanted = new Set(
    routing && [
      // The rules redirect these, but a connection needs a route to begin with.
      via(routing.names, 'lo'),
      // The bridge of a stopped container may be gone, and its packets must not take the default route.
      ...routing.ownBlocks.map(block => `unreachable ${subnetText(blockAt(block))}`),
      ...routing.peerBlocks.map(block => via(blockAt(block), WIREGUARD_INTERFACE)),
    ],
  )
  const ours = (await listRoutes()).filter(({ protocol }) => protocol === PROTOCOL)
  const routes = new Set(
    ours.map(({ type, dst, dev, prefsrc }) => (type ? `${type} ${dst}` : `${dst} dev ${dev} src ${prefsrc}`)),
  )
  const present = (networkInterfaces()[LABEL] ?? []).map(({ address }) => address)
  const commands = [
    ...addresses
      .filter(each => !present.includes(each))
      .map(each => `address replace ${each}/32 dev lo label ${LABEL}`),
    ...[...routes].filter(route => !wanted.has(route)).map(route => `route del ${route} proto ${PROTOCOL}`),
    ...[...wanted].filter(route => !routes.has(route)).map(route => `route replace ${route} proto ${PROTOCOL}`),
    ...present.filter(each => !addresses.includes(each)).map(each => `address del ${each}/32 dev lo`),
  ]
  if (commands.length > 0) await runTool('ip', ['-force', '-batch', '-'], `${commands.join('\n')}\n`)
}

/** Lists the engines' bridges for these app subnets. A bridge without a container is left out. */
export function bridgesOf(subnets: readonly number[]): string[] {
  const gateways = subnets.map(subnet => ipText(subnet + 1))
  return Object.entries(networkInterfaces())
    .filter(([name, addresses]) => /^[\w.-]+$/.test(name) && addresses?.some(each => gateways.includes(each.address)))
    .map(([name]) => name)
}

export const hostAddresses = (): string[] =>
  Object.values(networkInterfaces()).flatMap(addresses => addresses?.map(({ address }) => address) ?? [])

/** Lets connections to a published port on 127.0.0.1 reach the bridge. The rules keep it one-way. */
export const allowLoopbackTo = (bridge: string): Promise<void> =>
  writeFile(`/proc/sys/net/ipv4/conf/${bridge}/route_localnet`, '1').catch((cause: Error) => {
    const remedy = 'install the current fleetd package, whose unit allows this'
    throw new Error(`cannot publish ports on 127.0.0.1: ${cause.message}; ${remedy}`, { cause })
  })

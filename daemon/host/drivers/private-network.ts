// An app's place on the private network, as its driver sees it.
import { type CheckConfig, FleetError, type RunSettings, settings } from '../../../protocol/index.ts'
import { ipNumber, ipText } from '../../../protocol/input/ipv4.ts'
import { isLoopback, tcpListeners, udpListeners } from './checks/listeners.ts'
import { endpointOf } from './checks/ports.ts'
import type { Colour } from './process/colours.ts'
import type { Workload } from './workload.ts'

/**
 * Each app has a subnet, and a container's is a bridge of its own. All traffic between apps is thus routed, so the host
 * filters it, and no container can answer for another. The second half of the subnet is for one-off commands.
 */
export const APP_SUBNET_SIZE = 16
const OFFSET = { blue: 2, green: 3 } as const
/** How long the group's hosts need to stop sending new connections to an instance. */
export const NETWORK_DRAIN_MS = 1_000

export const instanceAddressesIn = (subnet: number): number[] => Object.values(OFFSET).map(offset => subnet + offset)
export const addressIn = (subnet: string, colour: Colour): string => ipText(ipNumber(subnet) + OFFSET[colour])

export const subnetAround = (address: string): string =>
  ipText(ipNumber(address) - (ipNumber(address) % APP_SUBNET_SIZE))

export interface NetworkPlace {
  readonly layer: string
  readonly stack: string
  /** The app's name within its stack. */
  readonly name: string
  /** A container on the host's interfaces counts as a process. */
  readonly runtime: 'process' | 'container'
  /** In lower case. */
  readonly aliases?: readonly string[] | undefined
  /** The servers that the resolver asks on behalf of the app's containers. Undefined leaves them as they are. */
  readonly nameServers?: readonly string[] | undefined
}

/** `subnet` is the first address of the app's subnet. */
export type Attached = NetworkPlace & { readonly subnet: string; readonly address: string }

/** `count` ports of the host from `first` on, which lead to those of a container from `target` on. */
export interface PortForward {
  /** Undefined for every address. */
  readonly host: string | undefined
  readonly protocol: 'tcp' | 'udp'
  readonly first: number
  readonly count: number
  readonly target: number
}

export interface PrivateInstance {
  readonly subnet: string
  readonly address: string
  readonly isServing: boolean
  readonly servicePorts: readonly { readonly port: number; readonly protocol: string }[]
  /** Only those of the serving instance. */
  readonly forwards: readonly PortForward[]
}

/** The host's side of the private network. */
export interface NetworkAccess {
  /** Throws `refused`, with the remedy, if this host cannot give the app a place. Changes nothing. */
  verify(place: NetworkPlace): Promise<void>
  /** Returns the app's subnet, once the rules that protect it are loaded. `uid` is the user of a program. */
  attach(place: NetworkPlace, uid?: number): Promise<string>
  /** The subnet can change, when this host finds that another one has the same block. */
  subnetOf(place: NetworkPlace): string | undefined
  /** The subnets of all the host's apps. */
  subnets(): readonly string[]
  /** Frees the layer's other subnets, and forgets its other aliases and a program's other users. */
  retain(layer: string, place: NetworkPlace | undefined, uid?: number): Promise<void>
  warnings(): string[]
}

/** Returns undefined if the workload uses the host's network. Throws `refused` if the app's name does not fit. */
export function networkPlaceOf(
  layer: string,
  { runtime, run }: Pick<Workload, 'runtime' | 'run'>,
): NetworkPlace | undefined {
  if (run.network !== 'private' || runtime === 'nothing' || run.networkMode === 'none') return undefined
  const name = settings.nameInStack(layer, run.stack)
  if (name === undefined) throw new FleetError('refused', settings.badNameInStack(layer, run.stack))
  const aliases = [...new Set(run.aliases?.map(alias => alias.toLowerCase()))].filter(alias => alias !== name)
  const place = { layer, stack: run.stack ?? layer, name, aliases }
  return run.networkMode === 'host'
    ? { ...place, runtime: 'process' }
    : { ...place, runtime, nameServers: run.dns ?? [] }
}

export function requireNetwork(network: NetworkAccess | undefined): NetworkAccess {
  if (network !== undefined) return network
  throw new FleetError(
    'refused',
    'the private network needs a fleetd that runs as root; see /usr/share/fleetd/set-mode',
  )
}

function forwardOf(mapping: string): PortForward | undefined {
  const [, host, first, last = first, target, lastTarget = target, protocol = 'tcp'] =
    /^(?:([\d.]+):)?(\d+)(?:-(\d+))?:(\d+)(?:-(\d+))?(?:\/(tcp|udp))?$/.exec(mapping.toLowerCase()) ?? []
  const count = Number(lastTarget) - Number(target) + 1
  if (first === undefined || Number(last) - Number(first) + 1 !== count) return undefined
  // A variable may have made it invalid, and one bad rule would fail the whole table.
  if (settings.portProblem(mapping) !== undefined) return undefined
  return {
    host: host === '0.0.0.0' ? undefined : host,
    protocol: protocol as 'tcp' | 'udp',
    first: Number(first),
    count,
    target: Number(target),
  }
}

/**
 * Whether fleetd publishes a container's port instead of the engine. An engine ties a port to one container, so it
 * could not follow the traffic from the old instance to the new one.
 */
export const isForwarded = ({ network, networkMode, order }: RunSettings, mapping: string): boolean =>
  network === 'private' &&
  networkMode === undefined &&
  settings.startsFirst(order, undefined) &&
  forwardOf(mapping) !== undefined

export const forwardsOf = (run: RunSettings): PortForward[] =>
  run.ports.filter(mapping => isForwarded(run, mapping)).map(mapping => forwardOf(mapping)!)

const covers = ({ first, count }: PortForward, port: number): boolean => port >= first && port < first + count

/** A forward would take the connections of whatever listens on its port. `running` is what the app publishes now. */
export async function assertForwardsAreFree(run: RunSettings, running: RunSettings | undefined): Promise<void> {
  const own = (running?.ports ?? []).flatMap(mapping => forwardOf(mapping) ?? [])
  for (const forward of forwardsOf(run)) {
    const listeners = await (forward.protocol === 'tcp' ? tcpListeners() : udpListeners())
    const isInTheWay = ({ address, port }: (typeof listeners)[number]): boolean =>
      covers(forward, port) &&
      [forward.host ?? address, '0.0.0.0', '::'].includes(address) &&
      !own.some(each => each.protocol === forward.protocol && covers(each, port))
    const taken = listeners.find(isInTheWay)
    if (taken !== undefined)
      throw new FleetError(
        'refused',
        `cannot publish port ${taken.port}: a process of the host listens on it; choose a different port`,
      )
  }
}

/** Points a private container's checks of `localhost` at the container. A published port stands for its target. */
export function checkingContainer(run: RunSettings, address: string): RunSettings {
  const forwards = run.ports.flatMap(mapping => forwardOf(mapping) ?? [])
  const moved = (check: CheckConfig): CheckConfig => {
    const endpoint = endpointOf(check)
    if (endpoint === undefined || !(isLoopback(endpoint.host) || endpoint.host === 'localhost')) return check
    const isTarget = forwards.some(each => covers({ ...each, first: each.target }, endpoint.port))
    const forward = isTarget ? undefined : forwards.find(each => covers(each, endpoint.port))
    const host = `${address}:${endpoint.port + (forward === undefined ? 0 : forward.target - forward.first)}`
    return check.tcp === undefined
      ? { ...check, http: Object.assign(new URL(check.http!), { host }).href }
      : { ...check, tcp: host }
  }
  const services = Object.entries(run.services).map(([name, each]) => [
    name,
    { ...each, checks: each.checks.map(moved) },
  ])
  return { ...run, checks: run.checks.map(moved), services: Object.fromEntries(services) }
}

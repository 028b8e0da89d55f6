// An engine's proxy accepts connections to a published port whether or not anything listens behind it.
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { connect } from 'node:net'
import { isLocalAddress, isLoopback, tcpListeners } from '../checks/listeners.ts'
import { type Endpoint, overlap } from '../checks/ports.ts'
import type { Engine } from './engine.ts'
import type { ContainerInfo } from './inspect.ts'

/** Returns the container's port that is published at `endpoint`, if it is certain that nothing listens on it. */
export async function closedPortBehind(
  endpoint: Endpoint,
  { isRootless }: Pick<Engine, 'isRootless'>,
  { State, NetworkSettings: network }: ContainerInfo,
  signal: AbortSignal,
): Promise<number | undefined> {
  const port = await publishedAt(endpoint, network.Ports ?? {})
  if (port === undefined) return undefined
  // The host has no route to a rootless container. Another container's processes may be hidden from the daemon.
  if (isRootless)
    return (await tcpListeners(State.Pid)).some(each => each.port === port && !isLoopback(each.address))
      ? undefined
      : port
  const networks = [network, ...Object.values(network.Networks ?? {})]
  const addresses = new Set(networks.flatMap(each => [each.IPAddress || [], each.GlobalIPv6Address || []].flat()))
  for (const host of addresses) if (!(await isRefused({ host, port }, signal))) return undefined
  return addresses.size === 0 ? undefined : port
}

async function publishedAt(
  { host, port }: Endpoint,
  ports: NonNullable<ContainerInfo['NetworkSettings']['Ports']>,
): Promise<number | undefined> {
  const local = (await lookup(host, { all: true })).map(({ address }) => address).filter(isLocalAddress)
  for (const [inside, bindings] of Object.entries(ports))
    for (const { HostIp, HostPort } of bindings ?? [])
      if (inside.endsWith('/tcp') && Number(HostPort) === port && local.some(address => overlap(HostIp, address)))
        return Number.parseInt(inside, 10)
  return undefined
}

async function isRefused(endpoint: Endpoint, signal: AbortSignal): Promise<boolean> {
  const socket = connect(endpoint)
  try {
    await once(socket, 'connect', { signal })
    return false
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ECONNREFUSED'
  } finally {
    socket.destroy()
  }
}

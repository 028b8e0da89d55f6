// The engine's networks for apps on the private network: a bridge for each subnet, named after it.
import { existsSync } from 'node:fs'
import pLimit from 'p-limit'
import { FleetError } from '../../../../protocol/index.ts'
import { ipNumber, ipText, subnetText } from '../../../../protocol/input/ipv4.ts'
import { APP_SUBNET_SIZE, type Attached } from '../private-network.ts'
import { call, type Engine, succeeds } from './engine.ts'
import { isOlderThan } from './find-engine.ts'

const NAME = /^fleetd-\d+-\d+-\d+-\d+$/
/** Docker 28 drops routed packets for a container unless the network says otherwise. fleetd's own rules filter them. */
const ROUTED = { since: '28.0', flag: '--opt=com.docker.network.bridge.gateway_mode_ipv4=nat-unprotected' }

/** Apps start side by side, and each removes the networks that none of them has. */
const oneAtATime = pLimit(1)

const nameOf = (subnet: string): string => `fleetd-${subnet.replaceAll('.', '-')}`

const listNetworks = async (engine: Engine): Promise<string[]> =>
  (await call(engine, ['network', 'ls', '--format={{.Name}}']))
    .toString()
    .split('\n')
    .filter(name => NAME.test(name))

/** Removes the networks of subnets that are no longer in use. The engine refuses while one has a container. */
export const pruneNetworks = (engine: Engine, inUse: () => readonly string[]): Promise<void> =>
  oneAtATime(async () => {
    for (const name of await listNetworks(engine))
      if (!inUse().map(nameOf).includes(name)) await succeeds(call(engine, ['network', 'rm', name]))
  })

/** Throws `refused` if the engine cannot put a container on the private network. */
export function assertCanJoinNetwork(engine: Engine): void {
  if (engine.isRootless) throw new FleetError('refused', `the private network needs a ${engine.name} that runs as root`)
  // CNI refuses an instance's address, because it lies outside the range for one-off commands.
  if (engine.usesCni === true)
    throw new FleetError(
      'refused',
      'the private network needs podman 4 with netavark, but this one uses CNI; install netavark, set network_backend = "netavark" under [network] in /etc/containers/containers.conf, and reboot',
    )
}

export function ensureNetwork(engine: Engine, subnet: string): Promise<void> {
  assertCanJoinNetwork(engine)
  const [first, half] = [ipNumber(subnet), APP_SUBNET_SIZE / 2]
  const flags = [
    `--subnet=${subnetText({ first, size: APP_SUBNET_SIZE })}`,
    `--gateway=${ipText(first + 1)}`,
    `--ip-range=${subnetText({ first: first + half, size: half })}`,
    ...(engine.name === 'podman' ? ['--disable-dns'] : isOlderThan(engine, ROUTED.since) ? [] : [ROUTED.flag]),
  ]
  return oneAtATime(async () => {
    if (!(await listNetworks(engine)).includes(nameOf(subnet)))
      await call(engine, ['network', 'create', ...flags, nameOf(subnet)])
  })
}

/** A one-off command gets an address from the engine. */
export function networkFlags(
  engine: Engine,
  { subnet, address, name, aliases = [] }: Attached,
  isInstance: boolean,
): string[] {
  const shared = [
    `--network=${nameOf(subnet)}`,
    // The rules filter only IPv4. Docker turns IPv6 off by itself.
    ...(engine.name === 'podman' && existsSync('/proc/sys/net/ipv6')
      ? ['--sysctl=net.ipv6.conf.eth0.disable_ipv6=1']
      : []),
  ]
  // The host remembers the hardware address of the last container that had this IP address. Docker handles that itself.
  const mac = ['02', '42', ...address.split('.').map(part => Number(part).toString(16).padStart(2, '0'))].join(':')
  const hardware = engine.name === 'podman' ? [`--mac-address=${mac}`] : []
  const ownNames = [...new Set([name, ...aliases])].map(each => `--add-host=${each}:${address}`)
  return isInstance ? [...shared, `--ip=${address}`, ...hardware, ...ownNames] : shared
}

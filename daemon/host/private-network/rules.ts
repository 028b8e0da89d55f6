// Writes the nftables table and its guard. Only numbers, addresses and the kernel's interface names go into them.
import { ipNumber, ipText, type Subnet, subnetText } from '../../../protocol/input/ipv4.ts'
import type { PortForward, PrivateInstance } from '../drivers/index.ts'
import { appSubnetAt, blockAt, blockOf, hostAddressIn, nameRangeOf } from './addresses.ts'
import { PROBE_PORT } from './paths.ts'
import type { Attachment } from './state.ts'
import type { Topology } from './topology.ts'

export const TABLE = 'ip fleetd'
export const GUARD_TABLE = 'ip fleetd-guard'
export const WIREGUARD_INTERFACE = 'fleetd-wg'
/** Marks the packets that this table has admitted, for the host's other firewalls (see iptables.ts). */
export const ADMITTED = '0x1000000'
/** Tells the guard that this table has seen a packet. The guard clears it in the same hook, so no route depends on it. */
const SEEN = '0x2000000'
/** The bridges of the containers that are not on the private network. They count as the host. */
const DEFAULT_BRIDGES = '{ "docker0", "podman0", "cni-podman0" }'
const WG = `"${WIREGUARD_INTERFACE}"`
const LOOPBACK = '127.0.0.0/8'

export interface RulesInput {
  readonly range: Subnet
  readonly port: number
  readonly ownBlocks: readonly number[]
  /** The blocks of other hosts that this host has a route to. */
  readonly peerBlocks: readonly number[]
  readonly attachments: readonly Attachment[]
  /** The subnets that apps have given up, but that may still have a container. */
  readonly lingering: readonly number[]
  /** The interfaces of the apps' subnets, as the kernel names them. */
  readonly bridges: readonly string[]
  readonly instances: readonly PrivateInstance[]
  readonly topology: Pick<Topology, 'stacks' | 'targets'>
  readonly names: ReadonlyMap<string, number>
}

export const DELETE_TABLE = `add table ${TABLE}\ndelete table ${TABLE}\n`

/** Returns a script that replaces the table in one transaction. Open connections keep their translation. */
export function rulesOf(input: RulesInput): string {
  const { ownBlocks, peerBlocks, topology } = input
  const blocks = (list: readonly number[]): string[] => list.map(block => subnetText(blockAt(block)))
  const stacks = [...topology.stacks.values()].map((subnets, at) =>
    set(
      `stack${at}`,
      [...subnets].map(subnet => subnetText(appSubnetAt(ipNumber(subnet)))),
    ),
  )
  const parts = [
    set('own', blocks(ownBlocks)),
    set('blocks', blocks([...ownBlocks, ...peerBlocks])),
    ...stacks,
    ...isolation(input),
    ...translation(input),
  ]
  return `${DELETE_TABLE}table ${TABLE} {\n${parts.join('\n')}\n}\n`
}

/** nft turns a list of one into a comparison, which is faster than a named set. */
const listOf = (subnets: readonly Subnet[]): string => `{ ${subnets.map(subnetText).join(', ')} }`

type Guarded = Pick<RulesInput, 'ownBlocks' | 'lingering'>

/** Matches the packets from or to this host's apps, and those that pass the tunnel. */
function guardedPackets({ ownBlocks, lingering }: Guarded, tunnel: 'iifname' | 'oifname'): string[] {
  const outside = lingering.filter(subnet => !ownBlocks.includes(blockOf(subnet)))
  const own = listOf([...ownBlocks.map(blockAt), ...outside.map(appSubnetAt)])
  return [`ip daddr ${own}`, `ip saddr ${own}`, `${tunnel} ${WG}`]
}

/** Returns the guard's chains, on one line. They run right after the table's chains `tunnel` and `leaving`. */
export function guardRulesOf(input: Guarded): string {
  const unlessSeen = (matches: readonly string[], exempt: string): string[] => [
    'ct state established,related accept',
    ...matches.map(match => `${match} meta mark & ${SEEN} != 0 meta mark set meta mark ^ ${SEEN} accept`),
    `${exempt} accept`,
    ...matches.map(match => `${match} drop`),
  ]
  const chains = {
    // What arrives on lo has passed `leaving`, which lets the daemon's checks through.
    arriving: ['type filter hook input priority -89', ...unlessSeen(guardedPackets(input, 'iifname'), 'iif "lo"')],
    leaving: [
      'type filter hook postrouting priority 1',
      ...unlessSeen(guardedPackets(input, 'oifname'), 'meta skuid 0'),
    ],
    // The kernel stops translating open connections when the last NAT chain is deleted.
    translate: ['type nat hook prerouting priority -110'],
  }
  return Object.entries(chains)
    .map(([name, rules]) => `chain ${name} { ${rules.join('; ')}; };`)
    .join(' ')
}

const set = (name: string, subnets: readonly string[]): string =>
  `set ${name} { type ipv4_addr; flags interval;${subnets.length === 0 ? '' : ` elements = { ${subnets.join(', ')} };`} }`

const chain = (name: string, rules: readonly string[], hook?: string): string =>
  `chain ${name} {\n${[...(hook === undefined ? [] : [`type ${hook};`]), ...rules].map(rule => `  ${rule}\n`).join('')}}`

const stackSet = ({ topology }: RulesInput, stack: string): string =>
  `@stack${[...topology.stacks.keys()].indexOf(stack)}`

/** The host of the destination decides, since only it knows the ports of its services. */
function isolation(input: RulesInput): string[] {
  const { attachments, instances, port, ownBlocks, bridges } = input
  const closed = input.lingering.map(subnet => `ip daddr ${subnetText(appSubnetAt(subnet))} ct state new drop`)
  const names = subnetText(nameRangeOf(input.range))
  const range = subnetText(input.range)
  const own = listOf(ownBlocks.map(blockAt))
  const servicesIn = (subnet: number): string[] =>
    instances
      .filter(each => ipNumber(each.subnet) === subnet)
      .flatMap(({ address, servicePorts }) =>
        servicePorts.map(each => `ip daddr ${address} ${each.protocol} dport ${each.port}`),
      )
  const apps = attachments.map(({ subnet, stack }, at) =>
    chain(`app${at}`, [
      `ip saddr ${stackSet(input, stack)} goto admit`,
      `ip saddr != @blocks iifname != ${DEFAULT_BRIDGES} drop`,
      ...servicesIn(subnet).map(match => `${match} goto admit`),
      // Dropping lets a client retry until this host learns the client's subnet.
      'drop',
    ]),
  )
  const published = `ct status dnat ct original ip daddr != ${names}`
  const host = ipText(hostAddressIn(ownBlocks[0]!))
  const probe = `ip daddr ${host} udp dport ${PROBE_PORT}`
  const refuseNames = [`ip daddr ${names} meta l4proto tcp reject with tcp reset`, `ip daddr ${names} reject`]
  const arriving = [
    'iif "lo" accept',
    ...closed,
    // Most packets get their verdict from one of these three, which spare them the sets that grow with the group.
    `ip saddr != ${range} ip daddr != ${range} iifname != ${WG} accept`,
    `iifname ${WG} ct state established goto admit`,
    `ip saddr ${own} ct state established fib saddr . iif oif exists goto admit`,
    `ip saddr @blocks ip saddr != @own iifname != ${WG} drop`,
    'ip saddr @blocks fib saddr . iif oif missing drop',
    'ct state established,related ip saddr @blocks goto admit',
    'ct state established,related ip daddr @blocks goto admit',
    `ip saddr @own ip daddr ${LOOPBACK} drop`,
    `iifname ${WG} ip daddr != @own drop`,
    'ip daddr != @blocks accept',
    `ct mark & ${ADMITTED} != 0 goto admit`,
    // A port that the engine has published stays subject to the engine's rules.
    `${published} accept`,
    ...attachments.map(({ subnet }, at) => `ip daddr ${subnetText(appSubnetAt(subnet))} goto app${at}`),
    `ip saddr @blocks ip daddr ${host} icmp type echo-request goto admit`,
    `ip saddr @blocks ${probe} goto admit`,
    'ip daddr @own drop',
    'ip saddr @own goto admit',
    `iifname ${DEFAULT_BRIDGES} goto admit`,
    'drop',
  ]
  const fromHost = [
    ...refuseNames,
    // The daemon runs the checks, and root could enter any container anyway.
    'meta skuid 0 accept',
    ...closed,
    ...bridges.map(name => `oifname "${name}" ip daddr { 224.0.0.0/4, 255.255.255.255 } drop`),
    'ip daddr != @own accept',
    'ct state established,related accept',
    `${published} accept`,
    ...attachments.flatMap(({ stack, subnet, uids }) => [
      ...uids.map(uid => `meta skuid ${uid} ip daddr ${stackSet(input, stack)} accept`),
      ...servicesIn(subnet).map(match => `${match} accept`),
    ]),
    'reject',
  ]
  const clamp = `oifname ${WG} tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu`
  const markSeen = (tunnel: 'iifname' | 'oifname'): string[] => [
    'ct state established,related accept',
    ...guardedPackets(input, tunnel).map(match => `${match} meta mark set meta mark | ${SEEN}`),
  ]
  const tunnel = [`udp dport ${port} meta mark set meta mark | ${ADMITTED}`, `${probe} reject`, ...markSeen('iifname')]
  // Without the tunnel, these packets would take the default route, in plain text.
  const plainText = `ip daddr ${range} oifname != ${WG} ip daddr != ${own} ip daddr @blocks drop`
  const leaving = [plainText, ...markSeen('oifname')]
  return [
    chain('admit', [`meta mark set meta mark | ${ADMITTED} accept`]),
    ...apps,
    chain('arriving', arriving, 'filter hook prerouting priority -90'),
    chain('from-host', fromHost, 'filter hook output priority -90'),
    chain('forwarded', [...refuseNames, clamp], 'filter hook forward priority -90'),
    chain('tunnel', tunnel, 'filter hook input priority -90'),
    chain('leaving', leaving, 'filter hook postrouting priority 0'),
  ]
}

/** These chains run before the engines', and the first translation of a connection is its only one. */
function translation(input: RulesInput): string[] {
  const { attachments, instances, topology, ownBlocks } = input
  const names = subnetText(nameRangeOf(input.range))
  const single: string[] = []
  const balanced: string[] = []
  const chains: string[] = []
  for (const [name, targets] of topology.targets) {
    const address = input.names.get(name)
    if (address === undefined || targets.length === 0) continue
    if (targets.length === 1) single.push(`${ipText(address)} : ${targets[0]}`)
    else {
      const choices = targets.map((target, at) => `${at} : ${target}`).join(', ')
      balanced.push(`${ipText(address)} : goto name${chains.length}`)
      chains.push(chain(`name${chains.length}`, [`dnat to numgen random mod ${targets.length} map { ${choices} }`]))
    }
  }
  const byName = [
    ...(single.length === 0 ? [] : [`dnat to ip daddr map { ${single.join(', ')} }`]),
    ...(balanced.length === 0 ? [] : [`ip daddr vmap { ${balanced.join(', ')} }`]),
  ]
  const forwards = instances.flatMap(({ address, forwards }) => forwards.map(each => forwardRule(each, address)))
  const toPublished = 'ip daddr != @own fib daddr type local goto published'
  // A program's address is one of the host's, so an engine would send its connections to a port that it has published.
  const unchanged = attachments
    .filter(({ runtime }) => runtime === 'process')
    .map(({ subnet }) => `ip daddr ${subnetText(appSubnetAt(subnet))} dnat to ip daddr`)
  const fromHost = [...unchanged, `ip daddr ${names} goto names`, toPublished]
  const arriving = [
    ...unchanged,
    `ip daddr ${names} ip saddr @own goto names`,
    `ip daddr ${names} iifname ${DEFAULT_BRIDGES} goto names`,
    `ip daddr != ${LOOPBACK} ${toPublished}`,
  ]
  const leaving = [
    'ip daddr != @blocks return',
    ...attachments.flatMap(({ stack, subnet, uids }) =>
      uids.map(
        uid => `oifname ${WG} meta skuid ${uid} ip daddr ${stackSet(input, stack)} snat to ${ipText(subnet + 1)}`,
      ),
    ),
    // An answer on the same bridge would not pass the host, which has to undo the translation.
    ...attachments
      .map(({ subnet }) => subnetText(appSubnetAt(subnet)))
      .map(each => `ct status dnat ip saddr ${each} ip daddr ${each} masquerade`),
    // Keep a container's address, which the engine would masquerade. Any process could choose one of the host's own.
    'ip saddr @own fib saddr type != local snat to ip saddr',
    `oifname ${WG} snat to ${ipText(hostAddressIn(ownBlocks[0]!))}`,
    `ip saddr ${LOOPBACK} masquerade`,
  ]
  return [
    ...chains,
    chain('names', byName),
    chain('published', forwards),
    chain('translate-arriving', arriving, 'nat hook prerouting priority -110'),
    chain('translate-from-host', fromHost, 'nat hook output priority -110'),
    chain('translate-leaving', leaving, 'nat hook postrouting priority 90'),
  ]
}

function forwardRule({ host, protocol, first, count, target }: PortForward, address: string): string {
  const ports = Array.from({ length: first === target ? 0 : count }, (_, at) => `${first + at} : ${target + at}`)
  const to = ports.length === 0 ? address : `${address} : ${protocol} dport map { ${ports.join(', ')} }`
  const match = `${host === undefined ? '' : `ip daddr ${host} `}${protocol} dport ${first}${count > 1 ? `-${first + count - 1}` : ''}`
  return `${match} ct mark set ct mark | ${ADMITTED} dnat to ${to}`
}

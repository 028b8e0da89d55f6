import { execFileSync } from 'node:child_process'
import { createWorld, type Host } from '../../test/support/netns.ts'

/** The test network: one network namespace per agent and one for the RPC client (`asker`), all on one LAN. */
export interface Place {
  /** The namespace of the bridge, through which every packet between hosts goes. */
  readonly lan: string
  readonly asker: string
  /** Each agent's network namespace, in address order. */
  readonly hosts: readonly string[]
}

const ASKER = '10.77.255.254'
export const addressOf = (index: number): string => `10.77.0.${index + 1}`

/** Adds or removes a docker0 bridge on every agent's host. All of these bridges have the same address. */
export function setContainerBridges({ hosts }: Place, present: boolean): void {
  const commands = present
    ? [
        'link add docker0 type bridge forward_delay 0',
        'addr add 172.17.0.1/16 dev docker0',
        // Attach a veth pair in place of a container, because a bridge without ports has no carrier.
        'link add veth0 type veth peer name veth1',
        'link set veth0 master docker0 up',
        'link set veth1 up',
        'link set docker0 up',
      ]
    : ['link del veth0', 'link del docker0']
  for (const host of hosts) execFileSync('ip', ['-n', host, '-batch', '-'], { input: `${commands.join('\n')}\n` })
}

export function createPlace(count: number): { place: Place; close(): void } {
  const world = createWorld()
  const lan = world.lan()
  const plugged = (name: string, address: string): Seat => {
    const host = world.host(name)
    host.plug(lan, 'eth0', [`${address}/16`])
    return { host, address }
  }
  const hosts = Array.from({ length: count }, (_, index) => plugged(`h${index}`, addressOf(index)))
  const asker = plugged('asker', ASKER)
  acquaint([...hosts, asker])
  return {
    place: { lan: lan.space, asker: asker.host.space, hosts: hosts.map(({ host }) => host.space) },
    close: () => world.close(),
  }
}

interface Seat {
  readonly host: Host
  readonly address: string
}

/**
 * Adds static ARP entries between all hosts. All namespaces share one kernel neighbour table, which holds at most 1,024
 * dynamic entries (gc_thresh3 in arp(7)). A 50-agent run needs 2,550 entries, so without static ones it would lose
 * packets for seconds at a time.
 */
function acquaint(seats: readonly Seat[]): void {
  const neighbours = seats.map(({ host, address }) => {
    const [{ address: hardware }] = JSON.parse(host.run('ip', '-j', 'link', 'show', 'eth0')) as [{ address: string }]
    return { address, entry: `neigh replace ${address} lladdr ${hardware} dev eth0 nud permanent\n` }
  })
  for (const { host, address } of seats) {
    const others = neighbours.filter(neighbour => neighbour.address !== address)
    const input = others.map(({ entry }) => entry).join('')
    execFileSync('ip', ['-n', host.space, '-batch', '-'], { input, stdio: ['pipe', 'ignore', 'inherit'] })
  }
}

/**
 * Silently drops packets on the bridge according to the nftables `rules`, which replace any earlier rules. The RPC
 * client's traffic is exempt.
 */
export function dropOnTheWay({ lan }: Place, ...rules: readonly string[]): void {
  undisturbed({ lan })
  const spared = [`ip saddr ${ASKER} accept`, `ip daddr ${ASKER} accept`]
  const chain = ['type filter hook forward priority 0', ...spared, ...rules].join('; ')
  nft(lan, `table bridge faults { chain forward { ${chain}; }; }`)
}

export function undisturbed({ lan }: Pick<Place, 'lan'>): void {
  nft(lan, 'flush ruleset')
}

function nft(space: string, text: string): void {
  execFileSync('ip', ['netns', 'exec', space, 'nft', '-f', '-'], {
    input: `${text}\n`,
    stdio: ['pipe', 'ignore', 'inherit'],
  })
}

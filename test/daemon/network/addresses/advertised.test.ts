import { describe, expect, test } from 'vitest'
import { endpointOf } from '../../../../daemon/network/addresses/address.ts'
import {
  type AdvertiseSettings,
  advertisedAddresses,
  assertInterfacesExist,
  expandWildcard,
  type HostNetwork,
} from '../../../../daemon/network/addresses/advertised.ts'
import { type DefaultRoute, parseDefaultRoutes } from '../../../../daemon/network/addresses/routes.ts'

/**
 * Builds a host network with loopback and the addresses in `lines`. Each line has the form `eth0 10.0.0.1/24`, and the
 * lines are in the order in which the kernel would report them.
 */
function hostWith(lines: readonly string[], routes: readonly DefaultRoute[] = []): HostNetwork {
  const addresses = ['lo 127.0.0.1/8', 'lo ::1/128', ...lines].map(line => {
    const [iface, cidr] = line.split(' ') as [string, string]
    const family = cidr.includes(':') ? ('IPv6' as const) : ('IPv4' as const)
    return { iface, cidr, family, address: cidr.split('/')[0]!, internal: iface === 'lo' }
  })
  const deviceType = (iface: string) => (iface === 'apps' ? ('bridge' as const) : undefined)
  return { addresses, routes, shortLived: new Set(['fd00::bad']), deviceType }
}

const via = (iface: string, rest: Partial<DefaultRoute> = {}): DefaultRoute => ({
  iface,
  family: 'IPv4',
  metric: 0,
  ...rest,
})
const ANY = ['0.0.0.0', '::'].map(host => ({ host, port: 7946 }))
const advertised = (host: HostNetwork, settings: Partial<AdvertiseSettings> = {}) =>
  advertisedAddresses(ANY, { advertise: [], lanOnly: false, ...settings }, host)
const hostsOf = (...given: Parameters<typeof advertised>): string[] =>
  advertised(...given).addresses.map(address => endpointOf(address).host)

describe('advertised addresses', () => {
  test.each(['docker0', 'br-0123456789ab', 'podman0', 'cni0', 'cni-podman0', 'virbr0', 'lxdbr0', 'flannel.1'])(
    'omits the address of bridge interface %s, even if the host has no default route',
    iface => expect(hostsOf(hostWith([`${iface} 172.17.0.1/16`, 'eth0 10.0.0.1/24']))).toEqual(['10.0.0.1']),
  )

  test('includes a container interface if it has the default route or is the only interface', () => {
    const lines = ['eth1 10.1.0.1/24', 'veth0 10.0.0.1/24']
    expect(hostsOf(hostWith(lines, [via('veth0')]))).toEqual(['10.0.0.1', '10.1.0.1'])
    expect(advertised(hostWith(lines.slice(1)))).toEqual({ addresses: ['/ip4/10.0.0.1/tcp/7946'], reach: 1 })
  })

  test("never advertises the address of fleetd's DNS resolver, even as a last resort", () => {
    const resolver = 'fleetd-dns 169.254.53.53/32'
    expect(advertised(hostWith([resolver]))).toEqual(advertised(hostWith([])))
    expect(hostsOf(hostWith([resolver, 'veth0 10.0.0.1/24']))).toEqual(['10.0.0.1'])
  })

  test('orders addresses: default route, plain interfaces, VPNs, bridges, link-local', () => {
    const lines = ['eth2 169.254.0.5/16', 'apps 10.4.0.1/24', 'wg0 10.3.0.1/24', 'eth1 10.2.0.1/24', 'br0 10.1.0.1/24']
    expect(hostsOf(hostWith(lines, [via('br0')]))).toEqual([
      '10.1.0.1',
      '10.2.0.1',
      '10.3.0.1',
      '10.4.0.1',
      '169.254.0.5',
    ])
  })

  test('prefers the address on the same subnet as the default gateway with the lowest metric', () => {
    const lines = ['wlan0 10.1.0.1/24', 'eth0 10.9.0.1/32', 'eth0:1 10.0.0.1/24']
    const routes = [via('wlan0', { metric: 600 }), via('eth0', { metric: 100, gateway: '10.0.0.254' })]
    expect(hostsOf(hostWith(lines, routes))).toEqual(['10.0.0.1', '10.1.0.1', '10.9.0.1'])
  })

  test('prefers a stable IPv6 address when the only IPv4 address belongs to a VPN', () => {
    const lines = ['tailscale0 100.64.0.1/32', 'eth0 fd00::bad/64', 'eth0 fd00::1/64', 'eth0 fe80::1/64']
    expect(hostsOf(hostWith(lines, [via('eth0', { family: 'IPv6' })]))).toEqual(['fd00::1', '100.64.0.1', 'fd00::bad'])
  })

  test('keeps at least one address per interface and IP family when trimming the list to its limit', () => {
    const many = Array.from({ length: 30 }, (_, index) => `eth0 10.0.0.${index + 1}/24`)
    const hosts = hostsOf(hostWith([...many, 'eth0 fd00::1/64', 'wg0 10.3.0.1/24'], [via('eth0')]))
    expect(hosts).toHaveLength(16)
    expect(hosts.slice(0, 3)).toEqual(['10.0.0.1', 'fd00::1', '10.3.0.1'])
  })

  test('advertises only the configured interfaces, in the configured order', () => {
    const host = hostWith(['eth0 10.0.0.1/24', 'virbr0 192.168.122.1/24', 'wg0 10.3.0.1/24'], [via('eth0')])
    expect(hostsOf(host, { interfaces: ['virbr0', 'wg0'] })).toEqual(['192.168.122.1', '10.3.0.1'])
    expect(advertised(host, { interfaces: ['eth1'] })).toEqual({ addresses: [], reach: 0 })
  })

  test('rejects an unknown interface name', () => {
    expect(() => assertInterfacesExist(['nope0'])).toThrow(/"nope0": this host has no such interface; .* one of .*lo/)
  })
})

describe('wildcard expansion', () => {
  test("expands a wildcard to the host's addresses and leaves other addresses unchanged", () => {
    expect(expandWildcard({ host: '192.0.2.1', port: 1 })).toEqual([{ host: '192.0.2.1', port: 1 }])
    const expanded = expandWildcard({ host: '0.0.0.0', port: 7946 })
    expect(expanded.length).toBeGreaterThan(0)
    expect(expanded.every(({ host, port }) => host !== '0.0.0.0' && port === 7946)).toBe(true)
  })

  test('uses loopback only as a last resort, and never an IPv6 link-local address', () => {
    const host = hostWith(['eth0 fd77::1/64', 'eth0 fe80::1/64'])
    expect(expandWildcard({ host: '0.0.0.0', port: 1 }, [], host)).toEqual([])
    expect(expandWildcard({ host: '::', port: 1 }, [], host)).toEqual([{ host: 'fd77::1', port: 1 }])
    expect(expandWildcard({ host: '0.0.0.0', port: 1 }, [], hostWith([]))).toEqual([{ host: '127.0.0.1', port: 1 }])
  })
})

test("parses the kernel's default routes, skipping /1 and unreachable routes", () => {
  const ipv4 = [
    'Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT',
    'tun0\t00000000\t0100080A\t0003\t0\t0\t0\t00000080\t0\t0\t0',
    'eth0\t00000000\tFE00000A\t0003\t0\t0\t100\t00000000\t0\t0\t0',
  ]
  const zero = '0'.repeat(32)
  const ipv6 = [
    `${zero} 00 ${zero} 00 ${zero} 00000400 00000001 00000000 00000003     eth1`,
    `${zero} 00 ${zero} 00 ${zero} ffffffff 00000001 00000000 00200200       lo`,
  ]
  expect(parseDefaultRoutes(ipv4.join('\n'), ipv6.join('\n'))).toEqual([
    via('eth0', { metric: 100, gateway: '10.0.0.254' }),
    via('eth1', { family: 'IPv6', metric: 1024 }),
  ])
})

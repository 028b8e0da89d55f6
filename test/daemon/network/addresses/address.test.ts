import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { addressOf, endpointOf, isLocalHost } from '../../../../daemon/network/addresses/address.ts'
import { isOnLink } from '../../../../daemon/network/addresses/interfaces.ts'
import { parseAddress } from '../../../../daemon/network/index.ts'
import { FleetError } from '../../../../protocol/index.ts'

describe('address parsing and classification', () => {
  test.each([
    ['192.0.2.1:7946', '/ip4/192.0.2.1/tcp/7946'],
    ['0.0.0.0:0', '/ip4/0.0.0.0/tcp/0'],
    ['[::1]:7946', '/ip6/::1/tcp/7946'],
    ['[::]:7946', '/ip6/::/tcp/7946'],
    ['seed.example:7946', '/dns/seed.example/tcp/7946'],
    ['Host:1', '/dns/host/tcp/1'],
    ['/ip4/127.0.0.1/tcp/1', '/ip4/127.0.0.1/tcp/1'],
    ['/dns4/seed.example/tcp/1', '/dns/seed.example/tcp/1'],
    ['/ip6/fd00::1/tcp/1/p2p/12D3KooWCFt4uGyqM1ZXJFDrnvMaX5cZ7gZADXNUiDvPR4WpvGLT', '/ip6/fd00::1/tcp/1'],
  ])('parses %s as %s', (text, address) => {
    expect(parseAddress(text)).toBe(address)
  })

  test.each(['', 'host', 'host:', ':1', '::1:7946', '1.2.3:1', '1.2.3.4:65536', '[fe80::1%eth0]:1', '/ip4/::1/tcp/1'])(
    'rejects %j and names the expected format',
    text => {
      expect(() => parseAddress(text)).toThrow(FleetError)
      expect(() => parseAddress(text)).toThrow('expected HOST:PORT')
    },
  )

  test('round-trips addresses and throws only FleetError on invalid input', async () => {
    const host = fc.oneof(fc.ipV4(), fc.ipV6())
    await fc.assert(
      fc.property(host, fc.integer({ min: 0, max: 65_535 }), (host, port) => {
        const address = parseAddress(host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`)
        expect(parseAddress(address)).toBe(address)
        expect(addressOf(endpointOf(address))).toBe(address)
        expect(endpointOf(address)).toEqual({ host: host.toLowerCase(), port })
      }),
    )
    await fc.assert(
      fc.property(fc.string(), text => {
        try {
          parseAddress(text)
        } catch (error) {
          expect(error).toBeInstanceOf(FleetError)
        }
      }),
    )
  })

  test.each([
    '10.1.2.3',
    '172.16.0.1',
    '172.31.255.255',
    '192.168.1.1',
    '127.0.0.1',
    '169.254.1.1',
    '::1',
    'fd00::1',
    'fe80::1',
  ])('%s is local', host => expect(isLocalHost(host)).toBe(true))

  test.each([
    '8.8.8.8',
    '172.32.0.1',
    '11.0.0.1',
    '2001:db8::1',
    '0.0.0.0',
    'localhost',
    'seed.example',
    '::ffff:8.8.8.8',
  ])('%s is not local', host => expect(isLocalHost(host)).toBe(false))

  test("isOnLink matches only addresses in this host's subnets", () => {
    const all = { eth0: [{ address: '10.1.0.7', family: 'IPv4' as const, cidr: '10.1.0.7/24' as string | null }] }
    expect(['10.1.0.1', '10.1.1.1', 'fd00::1'].map(address => isOnLink(address, all))).toEqual([true, false, false])
  })
})

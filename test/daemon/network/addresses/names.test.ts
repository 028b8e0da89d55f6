import { describe, expect, test } from 'vitest'
import { resolveEndpoint, resolveOnLan } from '../../../../daemon/network/addresses/names.ts'

describe('name resolution with --lan-only', () => {
  const askedOf = (server: string) => resolveOnLan('seed.example', { hosts: '', resolvConf: `nameserver ${server}\n` })

  test.each(['192.0.2.53', '2001:db8::53'])('does not query name server %s outside the LAN', async server => {
    await expect(askedOf(server)).rejects.toThrow('not on the LAN')
  })

  test('resolves a name from the hosts file without a name server', async () => {
    const hosts = '# 10.0.0.9 seed\n10.0.0.1\tSeed.lan SEED # first\r\n10.0.0.2 seed\n10.0.0.3 seedling\n'
    expect(await resolveOnLan('seed', { hosts, resolvConf: '' })).toEqual(['10.0.0.1', '10.0.0.2'])
  })
})

test.each([true, false])('localhost resolves when lanOnly is %s', async lanOnly => {
  expect(await resolveEndpoint({ host: 'localhost', port: 1 }, lanOnly)).not.toEqual([])
})

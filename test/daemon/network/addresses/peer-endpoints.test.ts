import { describe, expect, test } from 'vitest'
import { bridgesLast, findEndpoints } from '../../../../daemon/network/addresses/peer-endpoints.ts'
import { parseAddress } from '../../../../daemon/network/index.ts'

const at = (...texts: string[]) => texts.map(parseAddress)

describe("a peer's endpoints", () => {
  const find = (...texts: string[]) => findEndpoints(at(...texts), [{ host: '0.0.0.0', port: 7946 }], false)

  test("excludes this daemon's own listen address", async () => {
    expect(await find('127.0.0.1:7946')).toMatchObject({
      certain: [],
      local: [],
      skipped: [expect.stringContaining('own address')],
    })
  })

  test('assumes that a loopback address leads to the peer only if the peer has no remote address', async () => {
    const here = { host: '127.0.0.1', port: 7947 }
    expect(await find('127.0.0.1:7947')).toMatchObject({ certain: [here], local: [] })
    expect(await find('127.0.0.1:7947', '192.0.2.1:7947')).toMatchObject({
      certain: [{ host: '192.0.2.1' }],
      local: [here],
    })
  })
})

test("sorts ordinary addresses before container bridge, VM bridge and this host's own addresses", () => {
  const listed = at('172.17.0.1:1', '10.200.0.1:1', '192.168.122.1:1', '10.0.0.2:1', '[fd00::2]:1')
  expect(bridgesLast(listed, new Set(['10.200.0.1'])).slice(0, 2)).toEqual(at('10.0.0.2:1', '[fd00::2]:1'))
})

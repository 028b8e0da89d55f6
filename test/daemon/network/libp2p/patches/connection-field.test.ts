import { expect, test } from 'vitest'
import { connectionField } from '../../../../../daemon/network/libp2p/patches/index.ts'
import { eventually } from '../../../../support/wait.ts'
import { stockNode } from './fixture.ts'

test('a field that is set on a raw connection is found on the upgraded one, at both ends', async () => {
  const field = connectionField<string>('test')
  const named = (name: string) =>
    stockNode({
      connectionProtector: () => ({
        async protect(raw) {
          field.set(raw, name)
          return raw
        },
      }),
    })
  const [client, server] = [await named('client'), await named('server')]
  expect(field.get(await client.dial(server.getMultiaddrs()))).toBe('client')
  await eventually('the other end', () => server.getConnections().length > 0, { everyMs: 1 })
  expect(server.getConnections().map(field.get)).toEqual(['server'])
})

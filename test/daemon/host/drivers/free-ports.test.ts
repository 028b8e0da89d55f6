import { once } from 'node:events'
import { createServer } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { FREE_PORTS, FreePorts } from '../../../../daemon/host/drivers/free-ports.ts'
import { freePort } from '../../../support/ports.ts'

test('keeps a preferred port only while nothing else listens on it, holds it or owns it', async () => {
  const [ports, preferred] = [new FreePorts(), await freePort()]
  expect(await ports.take({ holder: 'a', preferred, isClaimed: port => port === preferred })).not.toBe(preferred)
  expect(await ports.take({ holder: 'a', preferred })).toBe(preferred)
  expect(await ports.take({ holder: 'a', preferred })).toBe(preferred)
  expect(await ports.take({ holder: 'b', preferred })).not.toBe(preferred)
  const server = createServer().listen(preferred, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  expect(await ports.take({ holder: 'a', preferred })).not.toBe(preferred)
})

test('says so if every port of the range is taken', async () => {
  await expect(new FreePorts().take({ holder: 'a', isClaimed: port => port <= FREE_PORTS.last })).rejects.toThrow(
    'every port from 20000 to 23999 is in use',
  )
})

test("does not believe a port from an app's environment that it cannot have chosen", () => {
  const ports = new FreePorts()
  expect([0, Number.NaN, 22, 20_000.5, 20_001].map(port => ports.keep('a', port))).toEqual([
    false,
    false,
    false,
    false,
    true,
  ])
  expect(ports.keep('b', 20_001)).toBe(false)
})

import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import multicastDns from 'multicast-dns'
import { expect, onTestFinished, test, vi } from 'vitest'
import { interceptPackets } from '../../../../../daemon/network/libp2p/patches/index.ts'
import { eventually } from '../../../../support/wait.ts'

test('multicast-dns sees an intercepted packet only when it is delivered', async () => {
  const socket = createSocket('udp4')
  const [taken, asked] = [vi.fn(), vi.fn()]
  const deliver = interceptPackets(socket, taken)
  await once(socket.bind(0, '127.0.0.1'), 'listening')
  const mdns = multicastDns({ socket, bind: false, ip: '127.0.0.1', port: socket.address().port }).on('query', asked)
  onTestFinished(() => mdns.destroy())
  mdns.query('name.local', 'A')
  await eventually('the packet', () => taken.mock.calls.length > 0, { everyMs: 1 })
  expect(asked).not.toHaveBeenCalled()
  deliver(...taken.mock.calls[0])
  expect(asked.mock.calls).toMatchObject([[{ questions: [{ name: 'name.local' }] }, { address: '127.0.0.1' }]])
})

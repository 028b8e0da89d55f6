import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, test } from 'vitest'
import { eventually } from '../../../support/wait.ts'
import { libp2pMember } from '../fixtures.ts'
import { soon } from '../support.ts'

test('sockets of closed connections are garbage-collected', async () => {
  const dialled: WeakRef<Socket>[] = []
  const onSocket = (message: unknown) => void dialled.push(new WeakRef((message as { socket: Socket }).socket))
  subscribe('net.client.socket', onSocket)
  const a = await libp2pMember('fleet-one')
  try {
    for (let round = 1; round <= 5; round++) {
      const b = await libp2pMember('fleet-one')
      await a.network.connect(b.id, b.addresses, soon())
      await b.network.stop()
      await eventually('the link to end', () => a.network.links().length === 0)
    }
    expect(dialled).toHaveLength(5)
    setFlagsFromString('--expose-gc')
    const collectGarbage: () => void = runInNewContext('gc')
    // Run the GC in a separate task from the check below, because deref() keeps a socket alive until the task ends.
    const collecting = setInterval(collectGarbage, 50)
    // Allow one socket to survive, because a variable may still reference the most recent socket.
    await eventually('the sockets to be collected', () => dialled.filter(socket => socket.deref()).length <= 1)
    clearInterval(collecting)
  } finally {
    unsubscribe('net.client.socket', onSocket)
    await a.network.stop()
  }
})

import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { pipeline } from 'node:stream'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { parseRelayed } from '../../../../daemon/network/relay/index.ts'
import { decodeReached, encodeAddresses, REACH } from '../../../../daemon/network/relay/reachability.ts'
import type { Address } from '../../../../protocol/index.ts'
import { freePort } from '../../../support/ports.ts'
import { eventually } from '../../../support/wait.ts'
import { type Libp2pMember, libp2pMember } from '../fixtures.ts'
import { bytes, soon, text } from '../support.ts'

const FLEET = 'fleet-one'
/** Nothing listens on this address, so a member that advertises it cannot be dialled. */
const NOWHERE = { advertise: ['127.0.0.1:9'], relay: true }
const MEBIBYTE = 1024 * 1024

describe('relaying for an undialable member', () => {
  const members: Libp2pMember[] = []
  const member = async (options: Parameters<typeof libp2pMember>[1]): Promise<Libp2pMember> => {
    const made = await libp2pMember(FLEET, {
      ...options,
      prepare(network) {
        network.serve('echo', (_from, body) => body)
        network.acceptChannels('echo', async channel => {
          for await (const frame of channel.frames) await channel.send(frame)
        })
      },
    })
    members.push(made)
    return made
  }
  let relay: Libp2pMember
  let hidden: Libp2pMember
  let caller: Libp2pMember

  beforeAll(async () => {
    relay = await member({ relay: true })
    hidden = await member(NOWHERE)
    caller = await member(NOWHERE)
    await hidden.network.connect(relay.id, relay.addresses, soon())
    await eventually('it to be found through the relay', () => hidden.events.addresses.length === 2)
  })
  afterAll(() => Promise.all(members.map(({ network }) => network.stop())))

  test('the member advertises a relayed address, using a peer that it dialled as the relay', () => {
    const [own, through] = hidden.network.addresses() as [Address, Address]
    expect(own).toBe('/ip4/127.0.0.1/tcp/9')
    expect(parseRelayed(through)).toEqual({ relay: relay.id, at: relay.addresses[0] })
  })

  test('relays frames, requests, channels and gossip between two undialable members', async () => {
    expect(await caller.network.connect(hidden.id, hidden.network.addresses(), soon())).toBe(hidden.id)
    await eventually('the link at the other end', () => hidden.network.links().includes(caller.id))

    caller.network.send(hidden.id, bytes('a frame'))
    await eventually('the frame', () => hidden.events.frames.some(({ text }) => text === 'a frame'))
    expect(text(await caller.network.request(hidden.id, 'echo', bytes('asked'), { signal: soon() }))).toBe('asked')
    expect(text(await hidden.network.request(caller.id, 'echo', bytes('back'), { signal: soon() }))).toBe('back')

    const channel = await caller.network.openChannel(hidden.id, 'echo', { signal: soon() })
    const sending = (async () => {
      for (let i = 0; i < 16; i++) await channel.send(new Uint8Array(MEBIBYTE).fill(i))
    })()
    let received = 0
    for await (const frame of channel.frames) {
      expect(frame.every(byte => byte === received)).toBe(true)
      if (++received === 16) break
    }
    await sending
    channel.close()

    await eventually('gossip', () => {
      hidden.network.publish('members', bytes(`news ${Math.random()}`))
      return caller.events.gossiped.some(({ from }) => from === hidden.id)
    })
    expect(relay.events.frames).toEqual([])
  })

  test('dialling a peer through a relay fails if the peer has no reservation on that relay', async () => {
    const [other, apart] = [await member({ relay: true }), await member({ relay: true })]
    const through = [`${other.addresses[0]}/p2p/${other.id}/p2p-circuit` as Address]
    await other.network.connect(relay.id, relay.addresses, soon())
    await expect(apart.network.connect(hidden.id, through, soon())).rejects.toMatchObject({ failure: 'unreachable' })
  })

  test('failed dials through a relay do not use up its limit on relayed connections', async () => {
    const stranger = (await member({ relay: true })).id
    const asking = await member(NOWHERE)
    for (let count = 0; count < 40; count++)
      await asking.network
        .connect(stranger, [`${relay.addresses[0]}/p2p/${relay.id}/p2p-circuit` as Address], soon())
        .catch(() => undefined)
    await eventually('the connection', async () => {
      const found = asking.network.connect(hidden.id, hidden.network.addresses(), soon())
      return (await found.catch(() => undefined)) === hidden.id
    })
  })

  test('a dial-back check distinguishes dialable from undialable members', async () => {
    const ask = async ({ network }: Libp2pMember, addresses: readonly Address[]): Promise<boolean> => {
      const options = { signal: soon(), addresses: relay.addresses }
      return decodeReached(await network.request(relay.id, REACH, encodeAddresses(addresses), options))
    }
    const open = await member({ relay: false })
    expect(await ask(open, open.addresses)).toBe(true)
    expect(await ask(await member({ relay: false }), ['/ip4/127.0.0.1/tcp/9' as Address])).toBe(false)
  })

  test('the member stays reachable through its relay after the two stop being neighbours', async () => {
    hidden.network.release(relay.id)
    relay.network.release(hidden.id)
    const { network } = await member(NOWHERE)
    expect(await network.connect(hidden.id, hidden.network.addresses(), soon())).toBe(hidden.id)
    expect([network.routeTo(hidden.id), network.routeTo(relay.id)]).toEqual(['relayed', 'direct'])
  })

  test('prefers a direct connection even if the relay connects faster', async () => {
    const port = await freePort()
    const mate = await member({ ...NOWHERE, listen: [`127.0.0.1:${port}`] })
    await mate.network.connect(relay.id, relay.addresses, soon())
    await eventually('its relay', () => mate.events.addresses.length === 2)
    const slow = createServer(socket => {
      socket.on('error', () => {})
      setTimeout(() => socket.writable && pipeline(socket, connect(port, '127.0.0.1'), socket, () => {}), 1_000)
    }).listen(0, '127.0.0.1')
    onTestFinished(() => void slow.close())
    await once(slow, 'listening')
    const direct = `/ip4/127.0.0.1/tcp/${(slow.address() as AddressInfo).port}` as Address
    await caller.network.connect(mate.id, [direct, mate.network.addresses()[1]!], soon())
    expect(caller.network.routeTo(mate.id)).toBe('direct')
  })

  test('the member discovers a relay from the relayed addresses that its only neighbour advertises', async () => {
    const neighbour = await member({ relay: false })
    const lonely = await member({
      ...NOWHERE,
      addressesOf: node => (node === neighbour.id ? hidden.network.addresses() : []),
    })
    await lonely.network.connect(neighbour.id, neighbour.addresses, soon())
    await eventually('the relay', () =>
      lonely.network.addresses().some(address => parseRelayed(address)?.relay === relay.id),
    )
  })

  test('withdraws the relayed address and drops relayed links when the relay stops', async () => {
    await relay.network.stop()
    await eventually('its own address alone', () => hidden.events.addresses.length === 1)
    await eventually('the link to go with the relay', () => !hidden.network.links().includes(caller.id))
  })
})

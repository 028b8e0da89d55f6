import { setImmediate, setTimeout } from 'node:timers/promises'
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import * as roundBudget from '../../../../daemon/base/round-budget.ts'
import { eventually } from '../../../support/wait.ts'
import { type Libp2pMember, libp2pMember } from '../fixtures.ts'
import { bytes, soon, text } from '../support.ts'
import { createProxy } from '../tcp-proxy.ts'

const load = { isBusy: false }
vi.spyOn(roundBudget, 'yieldIfBusy').mockImplementation(() => (load.isBusy ? setTimeout(20) : undefined))
beforeEach(() => {
  load.isBusy = false
})

const MESSAGES = Array.from({ length: 20 }, (_, index) => `message ${index}`)

async function member(options: Parameters<typeof libp2pMember>[1] = {}) {
  const made = await libp2pMember('fleet-one', options)
  onTestFinished(() => made.network.stop())
  return made
}

/**
 * Marks the receiver as busy, and sends each of MESSAGES in four ways: as a link frame, as gossip, as an RPC reply and
 * as a channel frame. Returns a function that lists the messages received.
 */
async function sendEverything(sender: Libp2pMember, receiver: Libp2pMember) {
  const [replies, channelFrames, answers] = [[] as string[], [] as string[], [] as ((body: Uint8Array) => void)[]]
  sender.network.serve('later', () => new Promise(answer => answers.push(answer)))
  receiver.network.acceptChannels('sink', async channel => {
    for await (const frame of channel.frames) channelFrames.push(text(frame))
  })
  const channel = await sender.network.openChannel(receiver.id, 'sink', { signal: soon() })
  for (const _ of MESSAGES)
    receiver.network.request(sender.id, 'later', bytes(''), { signal: soon() }).then(
      reply => replies.push(text(reply)),
      () => {},
    )
  await eventually('the requests', () => answers.length === MESSAGES.length)
  await eventually('gossip to flow', () => {
    sender.network.publish('members', bytes(`probe ${Math.random()}`))
    return receiver.events.gossiped.some(({ from }) => from === sender.id)
  })

  // Make the receiver write too, so that it hits write errors once the socket has closed.
  const probing = setInterval(() => receiver.network.send(sender.id, bytes('probe')), 10)
  onTestFinished(() => clearInterval(probing))
  load.isBusy = true
  for (const message of MESSAGES.map(bytes)) {
    sender.network.send(receiver.id, message)
    sender.network.publish('events', message)
    answers.shift()!(message)
    await channel.send(message)
    await setImmediate()
  }
  // Wait for the last message to arrive. It takes one event loop turn to pass through the proxy's socket, and another
  // for the neighbour's socket.
  for (let round = 0; round < 4; round++) await setImmediate()
  return () => ({
    linkFrames: receiver.events.frames.map(({ text }) => text),
    gossip: receiver.events.gossiped.filter(({ topic }) => topic === 'events').map(({ text }) => text),
    replies,
    channelFrames,
  })
}

test.each([
  ['direct', 'disconnects'],
  ['direct', 'stops'],
  ['direct', 'is killed'],
  ['direct', 'resets the connection'],
  ['relayed', 'stops'],
  ['relayed', 'is killed'],
])('a busy host receives the last messages of a %s peer that %s', async (route, how) => {
  const relay = route === 'relayed'
  const sender = await member({ advertise: ['127.0.0.1:9'], relay })
  const neighbour = await member({ relay })
  const receiver = relay ? await member({ relay }) : neighbour
  const proxy = await createProxy(neighbour.addresses)
  onTestFinished(async () => void (await proxy.close()))
  await sender.network.connect(neighbour.id, [proxy.address], soon())
  if (relay) {
    await eventually('a reservation at the relay', () => sender.events.addresses.length > 1)
    await receiver.network.connect(sender.id, [`${neighbour.addresses[0]}/p2p/${neighbour.id}/p2p-circuit`], soon())
  }
  expect(receiver.network.routeTo(sender.id)).toBe(route)

  const arrived = await sendEverything(sender, receiver)
  if (how === 'disconnects') sender.network.disconnect(receiver.id)
  else if (how === 'stops') await sender.network.stop()
  else if (how === 'is killed') proxy.end()
  else proxy.cutTowards('listener')

  await eventually('the link to end', () => !receiver.network.links().includes(sender.id))
  await expect
    .poll(arrived, { timeout: 10_000 })
    .toEqual({ linkFrames: MESSAGES, gossip: MESSAGES, replies: MESSAGES, channelFrames: MESSAGES })
})

import { expect, test } from 'vitest'
import { createLayerMembers } from '../../../../daemon/rollout/layer/members.ts'
import { encode } from '../../../../protocol/index.ts'
import { soon } from '../../network/support.ts'

// An intermittent device is still listed as alive for two minutes after it goes offline.

const server = { class: 'cloud', answer: true }
const device = { class: 'intermittent', answer: true }
const offlineServer = { class: 'cloud' }
const offlineDevice = { class: 'intermittent' }
const fourOfflineDevices = Array(4).fill(offlineDevice)

function hostWith(peers: { class: string; answer?: boolean }[], hasQuorum = true) {
  const request = async (peer: number) => {
    if (peers[peer].answer === undefined) throw new Error('no route to host')
    return encode(peers[peer].answer)
  }
  const directory = {
    alivePeers: () => [...peers.keys()],
    find: (peer: number) => ({ status: 'alive', ...peers[peer] }),
  }
  const node = { directory, network: { self: 'self', request }, labels: () => ({ group: 'web' }) }
  const host = { localKeyOf: () => undefined, of: () => ({ read: async () => (hasQuorum ? {} : null) }) }
  return createLayerMembers(node as never, { host, known: () => ({ voters: ['self'] }) } as never, undefined, 'app')
}
const isConfirmed = async (host: ReturnType<typeof hostWith>, needsPeer = false) =>
  (await host.confirm('self' as never, 'passing', soon(), needsPeer)).enough

test.each([
  ['a server and an offline device', [server, offlineDevice]],
  ['an online and an offline device', [device, offlineDevice]],
  ['many offline devices and two servers', [...fourOfflineDevices, server, server]],
])('confirms an update on a host whose peers are %s', async (_, peers) => {
  expect(await isConfirmed(hostWith(peers), true)).toBe(true)
})

test.each([
  ['a server does not answer', [server, offlineServer, offlineDevice]],
  ['a device sees the host as failing', [server, { ...device, answer: false }]],
])('does not confirm an update if %s', async (_, peers) => {
  expect(await isConfirmed(hostWith(peers))).toBe(false)
})

test('requires a quorum to confirm an update if all peers are offline devices', async () => {
  expect(await isConfirmed(hostWith([offlineDevice], true))).toBe(true)
  expect(await isConfirmed(hostWith([offlineDevice], false))).toBe(false)
})

test('does not confirm a new system that reaches none of its devices', async () => {
  expect(await isConfirmed(hostWith([offlineDevice]), true)).toBe(false)
})

test('does not treat a host as cut off if it reaches a server but none of its devices', async () => {
  expect(await hostWith([...fourOfflineDevices, server]).staysCutOff(soon(), { needsPeer: true })).toBe(false)
})

import { expect, test } from 'vitest'
import { Metered } from '../../../daemon/cluster/metered.ts'
import { imagePeersOf } from '../../../daemon/images/image-peers.ts'
import { encodeDeltaMessage } from '../../../daemon/network/gossip/deltas-topic.ts'
import { encodeEvents } from '../../../daemon/network/gossip/events-topic.ts'
import { encodeGossip } from '../../../membership/index.ts'
import {
  ANNOUNCEMENT,
  type Digest,
  generateKeyPair,
  millis,
  RECORD,
  SIGNED_VALUE,
  sign,
} from '../../../protocol/index.ts'
import { nodeNumber, record } from '../../membership/support.ts'
import { fleet } from '../../protocol/fleet.ts'
import { memberView } from '../../support/members.ts'
import { quiet } from '../network/support.ts'

const { id } = fleet()
const signed = (kind, body) => sign(kind, id, millis(1), body, [generateKeyPair()]).bytes
const device = (name: string, more = {}) => memberView(name, { class: 'intermittent', metered: true, ...more })

/** The view of `self`, which has a link to every one of `members`. */
function viewOf(self: object, members) {
  const network = { self: 'self', links: () => members.map(each => each.id), reconsider() {} }
  const directory = {
    members: () => ({ record: () => self, refresh() {} }),
    all: () => members,
    find: node => members.find(each => each.id === node),
  }
  const metered = new Metered({
    isWanted: false,
    directory,
    network: () => network,
    fleet: () => id,
    log: quiet,
  } as never)
  return { network, directory, metered }
}

const position = { group: 'ships', epoch: 1, version: 2 }
const announcement = signed(ANNOUNCEMENT, { ...position, notice: new Uint8Array(16), base: null, delta: null })
const recordOf = (kind: string) => encodeGossip('record', signed(RECORD, record(nodeNumber(1), { class: kind }).body))
const BYTES = Uint8Array.of(1)

test.each([
  ['a plan', 'members', encodeGossip('document', BYTES), ['ship', 'kiosk']],
  ['a suspicion', 'members', encodeGossip('suspicion', BYTES), ['ship', 'kiosk']],
  ["a server's record", 'members', recordOf('cloud'), ['ship', 'kiosk']],
  ['a query', 'events', encodeEvents('query', BYTES), ['ship', 'kiosk']],
  ['a ledger value', 'rollouts', signed(SIGNED_VALUE, { ...position, value: BYTES }), ['ship']],
  ['a ledger delta', 'deltas', encodeDeltaMessage('notice', announcement), ['ship']],
  ["a device's record", 'members', recordOf('intermittent'), []],
  ['a health report', 'members', encodeGossip('vitals', BYTES), []],
  ['a health report as a delta', 'deltas', encodeDeltaMessage('report', BYTES), []],
  ['an audit head', 'events', encodeEvents('audit', BYTES), []],
  ['an unreadable message', 'members', BYTES, []],
] as const)('the metered hosts that get %s', (_, topic, message, names) => {
  const members = [memberView('server'), device('ship', { group: 'ships' }), device('kiosk')]
  const { metered } = viewOf({ class: 'cloud' }, members)
  expect(metered.recipients(topic, message, true)).toEqual(names.map(name => `id-of-${name}`))
})

test('of the messages that this host has ignored, only ledger values are passed on', () => {
  const { metered } = viewOf({ class: 'cloud' }, [device('ship', { group: 'ships' })])
  expect(metered.recipients('deltas', encodeDeltaMessage('notice', announcement), false)).toEqual(['id-of-ship'])
  expect(metered.recipients('members', encodeGossip('document', BYTES), false)).toEqual([])
})

test('a flood of ignored ledger values is not passed on', () => {
  const { metered } = viewOf({ class: 'cloud' }, [device('ship', { group: 'ships' })])
  const large = signed(SIGNED_VALUE, { ...position, value: new Uint8Array(100_000) })
  const passed = Array.from({ length: 100 }).flatMap(() => metered.recipients('rollouts', large, false))
  expect(passed).toHaveLength(10)
  expect(metered.recipients('rollouts', large, true)).toEqual(['id-of-ship'])
})

const IMAGE = 'a'.repeat(64) as Digest
const WHOLE = { images: [IMAGE], whole: [IMAGE] }

test.each([
  ['not while a server has it', 'cloud', WHOLE, ['server']],
  ['while a server has only a part', 'cloud', { images: [IMAGE] }, ['server', 'ship']],
  ['by a device on its LAN', 'intermittent', WHOLE, ['server', 'ship']],
])('an image is downloaded from a metered host: %s', (_, kind, atServer, names) => {
  const node = viewOf({ class: kind }, [memberView('server', atServer), device('ship', WHOLE)])
  const { providers } = imagePeersOf(node as never, () => [], { holders: () => [] })
  expect(providers(IMAGE)).toEqual(names.map(name => `id-of-${name}`))
})

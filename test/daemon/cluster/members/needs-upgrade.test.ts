import { expect, onTestFinished, test } from 'vitest'
import { createMembers, type MembersInit } from '../../../../daemon/cluster/members/members.ts'
import { dispatchEvents } from '../../../../daemon/network/gossip/events-topic.ts'
import { decodeFrame, lan } from '../../../../membership/index.ts'
import {
  encode,
  generateKeyPair,
  type KeyPair,
  markCritical,
  PLAN,
  POLICY,
  type StatementKind,
  seededRandom,
  sign,
} from '../../../../protocol/index.ts'
import { fleet, NOW, node, policy, record } from '../../../protocol/fleet.ts'
import { plan } from '../../../rollout/ledger/fixtures.ts'
import { quiet } from '../../network/support.ts'

const home = fleet()
const self = node(home)

function critical<T>(kind: StatementKind<T>, body: object, key: KeyPair): Uint8Array {
  const { bytes } = sign(kind, home.id, NOW, markCritical(body, 'freeze') as T, [key])
  return encode(['document', encode([kind.domain.split('/')[1], bytes])])
}
const planFor = (group: string, key = home.operator) => critical(PLAN, { ...plan().body, group, generation: 4 }, key)
const nextPolicy = (key = home.operator) =>
  critical(POLICY, policy([key], { version: 2, previous: home.first.id }), key)

/** Gossips these messages to a member of group `default`, and returns its `needsUpgrade` reason. */
async function needAfter(...messages: Uint8Array[]): Promise<string | undefined> {
  const members = await createMembers({
    network: { self: self.id, publish: () => {}, links: () => [], addresses: () => record(self).addresses },
    trust: {
      demand: () => home.authority,
      sign: <T>(kind: StatementKind<T>, body: T) => sign(kind, home.id, NOW, body, [self.key]),
      remember: () => {},
    },
    store: {
      peers: { load: async () => [] },
      devices: { load: async () => undefined },
      documents: { load: async () => [] },
    },
    profile: lan(),
    epoch: 1,
    record: record(self),
    random: seededRandom(1),
    log: quiet,
    now: () => NOW,
    exactNow: () => NOW,
    onEvent: () => {},
  } as unknown as MembersInit)
  onTestFinished(members.stop)
  // The verdict must be `ignore`, because `reject` would lower the score of the peer that relayed the message.
  for (const message of messages) expect(members.gossip(message)).toBe('ignore')
  await Promise.resolve()
  expect(members.stats().documents).toBe(0)
  return members.record().needsUpgrade?.reason
}

test('a member reports needsUpgrade when it cannot read a plan for its group', async () => {
  expect(await needAfter(planFor('default'))).toBe('refused plan 4 of its group, which uses the field "freeze"')
})

test('needsUpgrade cites the policy when both a policy and a plan require a newer fleetd', async () => {
  expect(await needAfter(planFor('default'), nextPolicy(), planFor('default'))).toMatch(/^refused policy 2/)
})

test.each([
  ['a plan of another group', planFor('db')],
  ['a plan that no operator signed', planFor('default', generateKeyPair())],
  ['a policy that no operator signed', nextPolicy(generateKeyPair())],
  ['a new kind of document', encode(['document', encode(['freeze', home.first.bytes])])],
  ['a new kind of gossip', encode(['weather', home.first.bytes])],
])('ignores %s without reporting needsUpgrade', async (_, message) => {
  expect(await needAfter(message)).toBeUndefined()
})

test('decoding a frame skips an item of an unknown kind and keeps the other items', () => {
  const items = ['weather', 'record'].map(kind => [kind, Uint8Array.of(1)])
  expect(decodeFrame(encode(['items', items, true]))).toMatchObject({ items: [['record', expect.anything()]] })
})

test.each(['weather', 'constructor'])('a message of kind %s on the events topic is ignored', kind => {
  expect(dispatchEvents(encode([kind, Uint8Array.of(1)]), {})).toBe('ignore')
})

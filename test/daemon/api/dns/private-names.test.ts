import { expect, test } from 'vitest'
import { answer, RCODE } from '../../../../daemon/api/dns/answer.ts'
import { respond } from '../../../../daemon/api/dns/packets.ts'
import type { PrivateNames } from '../../../../daemon/host/private-network/index.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import { seededRandom } from '../../../../protocol/index.ts'
import { addressOf, queryFor, read, WEB, webHosts } from './support.ts'

const INSTANCES = ['10.48.1.18', '10.48.2.18']
const KNOWN = new Map([
  ['db.shop.stack', { address: '10.48.0.2', instances: INSTANCES }],
  ['instances.shop.stack', { address: '10.48.0.3', instances: ['10.48.1.34'] }],
  ['stopped.shop.stack', { address: '10.48.0.4', instances: [] }],
  ['web.service', { address: '10.48.0.5', instances: INSTANCES }],
])
const NAMES: PrivateNames = { group: () => 'prod', lookUp: name => KNOWN.get(name) }
const EMPTY = { rcode: RCODE.ok, data: [] }
const UNKNOWN = { rcode: RCODE.unknown, data: [] }

/** Each host offers `web`, on the private network if it has an `address`. */
const hosts = (...all: { group?: string; address?: string; health?: 'failing' }[]): MemberSnapshot[] =>
  webHosts(all.length, index => {
    const { group = 'prod', ...service } = all[index]!
    return { group, services: [{ ...WEB, ...service }] }
  })
const PRIVATE = hosts(...INSTANCES.map(address => ({ address })))

const resolver =
  (members: readonly MemberSnapshot[], names?: PrivateNames) =>
  (name: string, type = 'A') =>
    read(respond(queryFor(name, type), 'tcp', question => answer(question, members, seededRandom(1), '', names)))
const ask = resolver(PRIVATE, NAMES)

test("an app's name has one address, also while no instance runs", () => {
  expect(ask('db.shop.stack.fleet').data).toEqual(['10.48.0.2'])
  expect(ask('DB.Shop.Stack.Fleet').data).toEqual(['10.48.0.2'])
  expect(ask('stopped.shop.stack.fleet').data).toEqual(['10.48.0.4'])
})

test("the prefix `instances` lists the instances' own addresses", () => {
  expect(ask('instances.db.shop.stack.fleet').data).toEqual(INSTANCES)
  expect(ask('instances.stopped.shop.stack.fleet')).toMatchObject(EMPTY)
})

test('an app may be called `instances`', () => {
  expect(ask('instances.shop.stack.fleet').data).toEqual(['10.48.0.3'])
  expect(ask('instances.instances.shop.stack.fleet').data).toEqual(['10.48.1.34'])
})

test("an instance's name spells its address", () => {
  expect(ask('10-48-1-18.instance.fleet').data).toEqual(['10.48.1.18'])
})

test.each(['db.shop.stack', 'instances.db.shop.stack', '10-48-1-18.instance', 'web.service'])(
  '%s has no IPv6 address, but exists',
  name => expect(ask(`${name}.fleet`, 'AAAA')).toMatchObject(EMPTY),
)

test.each(['stack', 'shop.stack', 'instance'])('%s is empty, because there are names below it', name => {
  expect(ask(`${name}.fleet`)).toMatchObject(EMPTY)
})

test.each([
  'cache.shop.stack',
  'db.blog.stack',
  'other.db.shop.stack',
  'instances.cache.shop.stack',
  'db.shop.stack.prod',
  '10-48-1.instance',
  '10-48-1-256.instance',
  '10.48.1.18.instance',
  'db.instance',
])('%s does not exist', name => {
  expect(ask(`${name}.fleet`)).toMatchObject(UNKNOWN)
})

test.each(['db.shop.stack', '10-48-1-18.instance', 'web.service'])('an unprivileged daemon does not know %s', name => {
  expect(resolver(PRIVATE)(`${name}.fleet`)).toMatchObject(UNKNOWN)
})

test.each(['stack', 'instance'])('a group may be called %s', group => {
  expect(resolver(hosts({ group }), NAMES)(`web.service.${group}.fleet`).data).toEqual([addressOf(0)])
})

test('a private service has one address, also while its instances fail or are gone', () => {
  for (const members of [PRIVATE, hosts({ address: INSTANCES[0]!, health: 'failing' })])
    for (const name of ['web.service.fleet', 'web.service.prod.fleet'])
      expect(resolver(members, NAMES)(name).data, name).toEqual(['10.48.0.5'])
  expect(resolver([], NAMES)('web.service.fleet').data).toEqual(['10.48.0.5'])
})

test("a private service's SRV records name its instances, and those names resolve", () => {
  const { data, additionals } = ask('_web._tcp.service.fleet', 'SRV')
  const targets = (data as { target: string }[]).map(({ target }) => target).sort()
  expect(data).toMatchObject([{ port: 8080 }, { port: 8080 }])
  expect(targets).toEqual(['10-48-1-18.instance.fleet', '10-48-2-18.instance.fleet'])
  expect(targets.flatMap(target => ask(target).data)).toEqual(INSTANCES)
  expect(additionals.map(record => (record as { data: unknown }).data).sort()).toEqual(INSTANCES)
})

test('a service that is moving to the private network lists the instances on both networks', () => {
  const { data } = resolver(hosts({ address: INSTANCES[0]! }, {}), NAMES)('web.service.fleet')
  expect(data.sort()).toEqual([INSTANCES[0], addressOf(1)])
})

test("another group's private addresses are left out, because they cannot be reached", () => {
  const inFleet = resolver(hosts({ group: 'staging', address: '10.48.9.18' }, { group: 'test' }), NAMES)
  expect(inFleet('web.service.staging.fleet')).toMatchObject(UNKNOWN)
  expect(inFleet('web.service.fleet').data).toEqual([addressOf(1)])
})

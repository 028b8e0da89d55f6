import { expect, test } from 'vitest'
import { describeClient } from '../../../../daemon/host/private-network/clients.ts'
import { ipNumber, parseSubnet } from '../../../../protocol/input/ipv4.ts'

const nameServers = ['127.0.0.1', '10.48.0.34', '::ffff:127.0.0.1', '169.254.53.53', '192.0.2.53']
const names = new Map(['db.shop', 'gone.shop', 'db.blog'].map((name, at) => [`${name}.stack`, at + 1]))
const book = { attachments: [{ stack: 'shop', subnet: ipNumber('10.48.0.16'), nameServers }], names }
const targets = new Map(['db.shop.stack', 'db.blog.stack'].map(name => [name, []]))
const describe = (address: string) => describeClient(address, book, targets, parseSubnet('10.48.0.0/12'))

test("a container gets only its stack's names, and only name servers that it could ask itself", () => {
  expect(describe('10.48.0.25')).toEqual({ names: [{ name: 'db', address: '0.0.0.1' }], servers: ['192.0.2.53'] })
  expect(describe('10.48.0.34')).toEqual({ names: [], servers: [] })
})

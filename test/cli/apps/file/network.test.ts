import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { stringify } from 'yaml'
import { type DeployFile, readDeployFile, readDestinations } from '../../../../cli/apps/file/file.ts'
import { runSettingsOf } from '../../../../protocol/index.ts'

const ADDRESS = '${FLEET_PRIVATE_ADDRESS}'
const START_FIRST = { stack: 'shop', rollout: { order: 'start-first' } }

function write(more: object, run: object = {}): string {
  const directory = mkdtempSync(join(tmpdir(), 'network-'))
  onTestFinished(() => rmSync(directory, { recursive: true }))
  const file = { name: 'db', source: '.', run: { command: './serve', ...run }, ...more }
  writeFileSync(join(directory, 'deploy.yaml'), stringify(file))
  return directory
}
const read = (more: object, run?: object): Promise<DeployFile> => readDeployFile(write(more, run))

test.each([
  [{}, {}, 'db', {}],
  [{}, { network: 'host' }, 'db', {}],
  [{}, { network: 'private' }, 'db', { network: 'private' }],
  [{}, { network: 'Private' }, 'db', { network: 'private' }],
  [{ stack: 'shop' }, {}, 'shop-db', { network: 'private', stack: 'shop' }],
  [{ stack: 'shop' }, { network: null }, 'shop-db', { network: 'private', stack: 'shop' }],
  [{ stack: 'shop' }, { network: 'host' }, 'shop-db', {}],
  [{ stack: 2024 }, {}, '2024-db', { network: 'private', stack: '2024' }],
  [{ stack: null }, {}, 'db', {}],
])('%j with run settings %j is the app %s, whose release has %j', async (more, run, app, keys) => {
  const { name, layer, written } = await read(more, run)
  expect({ name, layer, written }).toEqual({ name: app, layer: app, written: { command: './serve', ...keys } })
  expect(runSettingsOf({ run: written } as never)).toMatchObject(keys)
  expect((await readDestinations(write(more, run))).chosen.layer).toBe(app)
})

test('an environment may choose another stack', async () => {
  const directory = write({ stack: 'shop', environments: { staging: { stack: 'test' } } })
  expect(await readDeployFile(directory, 'staging')).toMatchObject({
    layer: 'test-db',
    written: { stack: 'test' },
    others: [{ layer: 'shop-db' }],
  })
})

test('`layer` names the app within its stack', async () => {
  expect(await read({ stack: 'shop', layer: 'shop-main' })).toMatchObject({ name: 'shop-db', layer: 'shop-main' })
})

test.each([
  [{ stack: 'Shop' }, {}, /:\d+: stack: .*lower-case/],
  [{ stack: 'my_shop' }, {}, /stack: .*lower-case/],
  [{ stack: 'shop.eu' }, {}, /stack: .*lower-case/],
  [{ stack: 'shop-' }, {}, /stack: .*lower-case/],
  [{ stack: ['shop'] }, {}, /stack: /],
  [{ stack: 'shop', name: 'my_db' }, {}, /:1: name: .*shop-my_db needs a name of lower-case letters/],
  [{ name: 'db.eu' }, { network: 'private' }, /:1: name: .*becomes a DNS name/],
  [{ stack: 'shop', layer: 'db' }, {}, /layer: .*begins with "shop-"/],
  [{ stack: 'shop', name: 'd'.repeat(124) }, { network: 'host' }, /:1: name: .*at most \d+ characters/],
  [{}, { network: 'bridge' }, /run.network: .*host.*private/],
  [{}, { stack: 'shop' }, /run.stack/],
  [{}, { env: { BIND: ADDRESS } }, /run: only an app on the private network has/],
  [{ stack: 'shop' }, { network: 'host', checks: [{ tcp: `${ADDRESS}:80` }] }, /only an app on the private network/],
])('refuses %j with run settings %j', async (more, run, message) => {
  await expect(read(more, run)).rejects.toThrow(message)
})

test("an app on the host's network keeps a name that is no DNS name", async () => {
  expect((await read({ name: 'my_db.eu' })).layer).toBe('my_db.eu')
})

test.each([
  [{ services: { web: { port: 8080 } }, checks: [{ tcp: 8080 }] }],
  [{ ports: ['8080:80', '127.0.0.1:53:53/udp', '7000-7002:7000-7002', '9090'] }],
  [{ ports: [{ target: 80, published: 8080 }] }],
])('a private container starts first on fixed ports: %j', async run => {
  const file = await read(START_FIRST, run)
  file.assertRunnable(true)
  expect(file.written).toMatchObject({ network: 'private', order: 'start-first' })
  await expect(read(START_FIRST, { ...run, network: 'host' })).rejects.toThrow('or add "network: private"')
})

test.each([
  [{ ports: ['[::1]:8080:80'] }, /run.ports.0: .*over TCP or UDP on an IPv4 address/],
  [{ ports: ['8080:80/sctp'] }, /run.ports.0: .*over TCP or UDP on an IPv4 address/],
  [{ services: { web: { port: 8080 } } }, /run.services: .*a check must tell when/],
])('a private container cannot start first with %j', async (run, message) => {
  await expect(read(START_FIRST, run)).rejects.toThrow(message)
})

test('a private program that starts first must be checked on its own address', async () => {
  const shared = await read(START_FIRST, { checks: [{ tcp: 8080 }] })
  expect(() => shared.assertRunnable(false)).toThrow(/run.checks.0: .*listen on \$\{FLEET_PRIVATE_ADDRESS\}/)
  const own = await read(START_FIRST, { checks: [{ tcp: `${ADDRESS}:8080` }] })
  expect(() => own.assertRunnable(false)).not.toThrow()
})

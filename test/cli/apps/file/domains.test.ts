import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { stringify } from 'yaml'
import { withDefaultOrder } from '../../../../cli/apps/deploy/domains.ts'
import { readDeployFile } from '../../../../cli/apps/file/file.ts'

const ONE_SERVICE = { services: { shop: { port: 3000 } } }
const TWO_SERVICES = { services: { shop: { port: 3000 }, api: { port: 3001 } } }

function read(run: object, more: object = {}) {
  const directory = mkdtempSync(join(tmpdir(), 'domains-'))
  onTestFinished(() => rmSync(directory, { recursive: true }))
  const file = { name: 'shop', source: '.', run: { command: './serve', ...ONE_SERVICE, ...run }, ...more }
  writeFileSync(join(directory, 'deploy.yaml'), stringify(file))
  return readDeployFile(directory)
}

test.each<[unknown, object]>([
  ['shop.example.com', { name: 'shop.example.com', path: '' }],
  [' Shop.Example.COM. ', { name: 'shop.example.com', path: '' }],
  ['https://shop.example.com/', { name: 'shop.example.com', path: '' }],
  ['bücher.example.com', { name: 'xn--bcher-kva.example.com', path: '' }],
  ['shop.example.com/Api/v1/', { name: 'shop.example.com', path: '/Api/v1' }],
  ['shop.example.com/api/*', { name: 'shop.example.com', path: '/api' }],
  [
    { name: 'shop.example.com', path: 'api' },
    { name: 'shop.example.com', path: '/api' },
  ],
  ['wiki.internal', { name: 'wiki.internal', path: '', certificate: 'private' }],
  ['wiki', { name: 'wiki', path: '', certificate: 'private' }],
  [
    { name: 'wiki.lan', certificate: 'WIKI_TLS' },
    { name: 'wiki.lan', path: '', certificate: 'WIKI_TLS' },
  ],
])('the domain %j means %j', async (domain, meaning) => {
  expect((await read({ domains: [domain] })).run.domains).toEqual([meaning])
})

test.each<[unknown[], RegExp, object?]>([
  [['*.example.com'], /wildcards are not supported/],
  [['192.0.2.1'], /not an IP address/],
  [['0x7f.1'], /not an IP address/],
  [['[::1]'], /not an IP address/],
  [['shop.example.com:8443'], /without a port/],
  [['a.example.com, b.example.com'], /one domain in each item/],
  [['shop..example.com'], /letters, digits and dashes/],
  [['my_shop.example.com'], /letters, digits and dashes/],
  [['..'], /expected a domain/],
  [[''], /expected a domain/],
  [['me@example.com'], /expected a domain/],
  [['{env.HOME}.example.com'], /expected a domain/],
  [[`${'a.'.repeat(125)}com`], /at most 250 characters/],
  [[42], /expected a domain/],
  [['shop.example.com/../keys'], /expected a path such as/],
  [['shop.example.com/{env.HOME}'], /expected a path such as/],
  [['shop.example.com/@other'], /expected a path such as/],
  [['shop.example.com/a?b'], /expected a path such as/],
  [['shop.example.com/1/2/3/4/5'], /at most 4 segments/],
  [['shop.example.com', 'SHOP.example.com/'], /shop\.example\.com is listed twice/],
  [['a.example.com', { name: 'a.example.com/b', certificate: 'private' }], /one certificate for all of its paths/],
  [[{ name: 'shop.example.com', service: 'api' }], /has no TCP service api/],
  [['shop.example.com'], /needs the port that the app listens on/, { services: {} }],
  [['shop.example.com'], /needs the port/, { services: { dns: { port: 53, protocol: 'udp' } } }],
  [['shop.example.com'], /several services, so name one/, TWO_SERVICES],
])('the domains %j are refused with their line', async (domains, message, run = {}) => {
  const error = await read({ domains, ...run }).catch(error => error)
  expect(error).toMatchObject({ code: 'bad-input', message: expect.stringMatching(message) })
  expect(error.message).toMatch(/deploy\.yaml:\d+.*run\.domains/)
})

test.each([
  [{ httpPort: 8443, httpsPort: 8443 }, /must differ/],
  [{ bind: 'eth0' }, /expected an IP address/],
  [{ dns: 'localhost' }, /an IP address and a port/],
  [{ acme: { directory: 'http://ca.example.com/dir' } }, /an https:\/\/ URL/],
  [{ acme: { ca: 'root.crt' } }, /in PEM form/],
  [null, /run\.ingress/],
])('the ingress %j is refused', async (ingress, message) => {
  await expect(read({ ingress })).rejects.toThrow(message)
})

const OWN_PORT = {
  command: './serve $FLEET_PORT',
  checks: [{ tcp: '127.0.0.1:${FLEET_PORT}' }],
  services: { shop: { port: '${FLEET_PORT}' } },
}

test.each<[string, object, object, string | undefined, RegExp?]>([
  ['a port of its own', OWN_PORT, {}, 'auto'],
  ['a file that says stop-first', OWN_PORT, { rollout: { order: 'stop-first' } }, undefined],
  ['data', { ...OWN_PORT, env: { DB: '${FLEET_DATA}/db' } }, {}, undefined],
  ['a fixed port', {}, {}, undefined, /deploy\.yaml:\d+.*each host stops shop before it starts the new release/],
])('an app with domains and %s gets its default order', async (_, run, more, order, warning) => {
  let warned = ''
  const context = { terminal: { stderr: { write: (text: string) => (warned += text) } } }
  const file = await withDefaultOrder(context as never, await read({ domains: ['shop.example.com'], ...run }, more))
  expect(file.written.order).toBe(order)
  expect(warned).toMatch(warning ?? /^$/)
})

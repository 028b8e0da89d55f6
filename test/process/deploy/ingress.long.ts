import { readFileSync } from 'node:fs'
import { request as plain } from 'node:http'
import { Agent, request } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { createSecureContext } from 'node:tls'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { ServiceInstance } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { copyIngress, startPebble } from '../../support/ingress.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { addressOf, deploy, expectExit, httpCheck, LONG_ENOUGH_TO_FAIL, untilAlive, writeFiles } from './fleet.ts'

const PER_SECOND = 100
/**
 * The maximum number of client connections, enough for a ten-second outage. Without a limit, slow responses on a busy
 * machine would make the client open more connections and add to the load.
 */
const CONNECTIONS = 10 * PER_SECOND
const SOON = { timeout: 90_000, interval: 200 }
/** This domain resolves only to the first host, so the certificate authority sends every ACME challenge there. */
const DOMAIN = 'n0.node.fleet'

/**
 * An HTTP server that echoes request bodies and records POSTs. On /crash it drops the connection without a response.
 */
const SERVER = `
const { VERSION, PORT, FLEET_ADDRESS, FLEET_DATA } = process.env
if (VERSION === 'exits') process.exit(1)
const server = require('node:http').createServer(async (request, response) => {
  const body = await require('node:stream/consumers').text(request)
  if (request.method === 'POST') require('node:fs').appendFileSync(FLEET_DATA + '/posts', (body || request.url) + '\\n')
  if (request.url === '/crash') return request.socket.destroy()
  response.statusCode = VERSION === 'unhealthy' ? 500 : 200
  setTimeout(() => response.end(VERSION + ' ' + body), 10)
})
server.listen(PORT, FLEET_ADDRESS)
process.on('SIGTERM', () => server.close())
`

describe.skipIf(lacks('root', 'caddy', 'pebble', 'openssl'))('examples/ingress', () => {
  let box: Sandbox
  let first: Daemon
  let pebble: Awaited<ReturnType<typeof startPebble>>
  let agent: Agent
  let ingressFor: (domain: string) => string
  let ports: Record<'app' | 'http' | 'https', number>

  /** Sends one request without retries. Resolves with the response body or a description of the failure. */
  const send = (method: string, body = '', { host = 0, path = '/' } = {}) =>
    new Promise<string>(resolve => {
      const target = { host: addressOf(host), port: ports.https, servername: DOMAIN, headers: { host: DOMAIN } }
      request({ ...target, method, path, agent }, async response => {
        const answer = await text(response).catch(() => 'cut off')
        resolve(response.statusCode === 200 ? answer : `failed with ${response.statusCode}`)
      })
        .on('error', error => resolve(`failed: ${error.message}`))
        .end(body)
    })

  function release(VERSION: string, more = {}) {
    const directory = writeFiles(join(box.dir, 'shop'), { 'server.js': SERVER, 'package.json': '{}' })
    const run = { command: 'node server.js', env: { VERSION, PORT: ports.app }, checks: [httpCheck(ports.app)] }
    const services = { web: { port: ports.app } }
    return deploy(first, directory, { name: 'shop', group: 'prod', run: { ...run, services }, ...more })
  }

  const posts = (): string[] => readFileSync(join(first.dir, 'data/shop/posts'), 'utf8').trim().split('\n')

  async function addHost(index: number, group: string): Promise<void> {
    const { token } = await first.json<{ token: string }>('invite', '--group', group)
    await box.start({ name: `n${index}`, group, join: [token], listen: [`${addressOf(index)}:${await freePort()}`] })
    await untilAlive(first, index + 1)
  }

  beforeAll(async () => {
    box = await sandbox()
    ports = { app: await freePort(), http: await freePort(), https: await freePort() }
    const DNS = `127.0.0.1:${await freePort()}`
    first = await box.start({ name: 'n0', group: 'prod', init: true, flags: ['--dns', DNS] })
    pebble = await startPebble(box.dir, DNS, ports.http)
    // Share one TLS context. Each pending request needs its own connection, and the `ca` option would build a new
    // context for every connection.
    const secureContext = createSecureContext({ ca: pebble.root })
    agent = new Agent({ keepAlive: true, maxSockets: CONNECTIONS, maxFreeSockets: CONNECTIONS, secureContext })
    const listen = { BIND: '${FLEET_ADDRESS}', HTTP_PORT: ports.http, HTTPS_PORT: ports.https }
    const settings = { SERVICE: 'web', DNS, ...listen, ...pebble.env }
    ingressFor = domain => copyIngress(join(box.dir, 'ingress'), { DOMAIN: domain, ...settings })
    expectExit(await release('v1'), 0)
    expectExit(await first.ctl('deploy', ingressFor(DOMAIN)), 0)
  })
  afterAll(async () => {
    agent?.destroy()
    pebble?.stop()
    await box.close()
  })

  test('obtains a certificate over ACME, and redirects HTTP', async () => {
    await expect.poll(() => send('GET'), SOON).toBe('v1 ')
    const location = await new Promise(resolve =>
      plain({ host: addressOf(0), port: ports.http, path: '/a?b', headers: { host: DOMAIN } }, response =>
        resolve(response.resume().headers.location),
      ).end(),
    )
    expect(location).toBe(`https://${DOMAIN}/a?b`)
  })

  test('a single host drops no requests during a deploy or the rollback of a broken release', async () => {
    const sent: Promise<string>[] = []
    const bodyOf = (index: number): string => (index % 2 === 0 ? '' : `post-${index}`)
    const began = performance.now()
    const load = setInterval(() => {
      // Read the clock outside the loop, or a slow machine would keep sending and never process the responses.
      const due = ((performance.now() - began) / 1000) * PER_SECOND
      while (sent.length < due) sent.push(send(sent.length % 2 === 0 ? 'GET' : 'POST', bodyOf(sent.length)))
    }, 10)
    onTestFinished(() => clearInterval(load))
    expectExit(await release('v2'), 0)
    for (const broken of ['unhealthy', 'exits']) {
      expectExit(await release(broken, { rollout: LONG_ENOUGH_TO_FAIL }), 3)
      expect(await send('GET')).toBe('v2 ')
    }
    clearInterval(load)
    const answers = await Promise.all(sent)

    console.log(`ingress: ${answers.length} requests`)
    const failed = answers.filter((answer, index) => answer.replace(/^v[12] /, '') !== bodyOf(index))
    expect([...new Set(failed)], `${failed.length} failed`).toEqual([])
    expect(new Set(answers.map(answer => answer.slice(0, 2)))).toEqual(new Set(['v1', 'v2']))
    expect(posts()).toHaveLength(Math.floor(answers.length / 2))
  })

  test('the proxy does not retry a POST that failed after reaching the app', async () => {
    expect(await send('POST', '', { path: '/crash' })).toBe('failed with 502')
    expect(posts().filter(post => post === '/crash')).toHaveLength(1)
  })

  test('a second host gets a TLS certificate even though the ACME challenge reaches the first host', async () => {
    await addHost(1, 'prod')
    await expect.poll(() => send('GET', '', { host: 1 }), SOON).toBe('v2 ')
  })

  test("if another group reuses a service's name, deploy warns and the proxy sends that group no requests", async () => {
    await addHost(2, 'staging')
    const staged = await release('staging', { group: 'staging' })
    expectExit(staged, 0)
    expect(staged.stderr).toMatch(/service web is also in group prod, .* use web\.service\.staging\.fleet/)
    const nodes = async (...flags: string[]) =>
      (await first.json<{ services: ServiceInstance[] }>('services', 'web', ...flags)).services
        .filter(({ available }) => available)
        .map(({ nodeName }) => nodeName)
    await expect.poll(() => nodes(), SOON).toEqual(['n0', 'n1', 'n2'])
    expect(await nodes('--group', 'staging')).toEqual(['n2'])
    const answers = new Set<string>()
    for (let count = 0; count < 50; count++) answers.add(await send('GET'))
    expect([...answers]).toEqual(['v2 '])
  })

  test('a host that gets no certificate is a problem', async () => {
    const problems = async () => (await first.ctl('status', 'ingress')).stdout.match(/service certificate fails/g) ?? []
    await expect.poll(problems, SOON).toEqual([])
    pebble.stop()
    expectExit(await first.ctl('deploy', ingressFor('n1.node.fleet')), 0)
    await expect.poll(problems, SOON).not.toEqual([])
    expect(await first.ctl('doctor')).toMatchObject({
      code: 1,
      stdout: expect.stringMatching(/app ingress of group prod does not serve on .*service certificate fails/s),
    })
  })
})

import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer as createHttpServer, type RequestListener } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { type NamedContext, readContexts } from '../../../../cli/connection/contexts/store.ts'
import { makeCertificate } from '../../../../daemon/api/http/certificate.ts'
import { speedUpTime } from '../../../support/fast-time.ts'
import { standInWorld, type World } from '../ssh/stand-in.ts'

const FLEET = 'a'.repeat(64)
let world: World
beforeEach(() => {
  world = standInWorld()
})
afterEach(() => world.close())

const ctl = (line: string) => world.ctl(line.split(' '))
const saved = () => readContexts({ HOME: world.dir }).contexts.prod

function save(prod: NamedContext): void {
  mkdirSync(join(world.dir, '.config/fleetctl'), { recursive: true })
  const text = JSON.stringify({ current: 'prod', contexts: { prod } }, null, 2)
  writeFileSync(join(world.dir, '.config/fleetctl/contexts.json'), text)
}
const saveHosts = (api: string, ...others: string[]) =>
  save({ api, fleet: FLEET, fallbacks: others.map(each => ({ api: each })) })

/** Starts a server that answers like a member of `fleet` with no peers. `answer` handles every other route than info. */
async function daemon(options: { fleet?: string | null; isTls?: boolean; answer?: RequestListener } = {}) {
  const { fleet = FLEET, isTls = false, answer = (_, response) => response.end('{"members":[]}') } = options
  const requests: string[] = []
  const tokens = new Set<string | undefined>()
  const listener: RequestListener = (request, response) => {
    requests.push(`${request.method} ${request.url}`)
    tokens.add(request.headers.authorization)
    if (request.url === '/v1/info') response.end(JSON.stringify({ fleet }))
    else answer(request, response)
  }
  const certificate = makeCertificate(['localhost'], Date.now())
  const server = isTls ? createHttpsServer(certificate, listener) : createHttpServer(listener)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  const api = `${isTls ? 'https://' : ''}127.0.0.1:${(server.address() as AddressInfo).port}`
  return { api, server, requests, tokens, fingerprint: new X509Certificate(certificate.cert).fingerprint256 }
}

test('uses the first host while it answers', async () => {
  const [first, second] = [await daemon(), await daemon()]
  saveHosts(first.api, second.api)
  expect(await ctl('members')).toMatchObject({ code: 0, stderr: '' })
  expect(second.requests).toEqual([])
})

test('skips a host that is off, and tries it first again only after ten minutes', async () => {
  const { api } = await daemon()
  saveHosts('ssh://down', api)
  expect(await ctl('members')).toMatchObject({
    code: 0,
    stderr: `warning: using ${api} instead of ssh://down: ssh to down failed: ssh: connect to host down port 22: Connection refused\n`,
  })
  expect(world.logins()).toEqual([expect.stringMatching(/ConnectTimeout=3 .*ConnectTimeout=20/)])
  expect(await ctl('members')).toMatchObject({ code: 0, stderr: expect.stringContaining('in the last few minutes') })
  expect(world.logins()).toHaveLength(1)
  const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 10 * 60_000)
  onTestFinished(() => now.mockRestore())
  expect(await ctl('members --format json')).toMatchObject({ code: 0, stderr: '' })
  expect(world.logins()).toHaveLength(2)
})

test('skips a daemon that accepts the connection and never answers', async () => {
  const [first, second] = [await daemon(), await daemon()]
  first.server.removeAllListeners('request')
  saveHosts(first.api, second.api)
  speedUpTime()
  expect(await ctl('members')).toMatchObject({ code: 0, stderr: expect.stringMatching(/not answer within 3 s\n$/) })
})

test.each([null, 'b'.repeat(64)])('sends no command to a host whose fleet is now %s', async fleet => {
  const [first, second] = [await daemon({ fleet }), await daemon()]
  saveHosts(first.api, second.api)
  expect(await ctl('members')).toMatchObject({ code: 0, stderr: expect.stringContaining('context rm-host') })
  expect(first.requests).toEqual(['GET /v1/info'])
})

test('does not repeat a request whose answer was lost', async () => {
  const [first, second] = [await daemon({ answer: request => request.socket.destroy() }), await daemon()]
  saveHosts(first.api, second.api)
  expect((await ctl('event restart')).code).toBe(8)
  expect([first.requests, second.requests]).toEqual([['GET /v1/info', 'POST /v1/events'], []])
})

test.each(['leave', 'shutdown', 'tags --set a=b', 'image gc', 'image rm app:v1'])(
  '"%s" never moves on to another host',
  async command => {
    const second = await daemon()
    saveHosts('ssh://down', second.api)
    expect([(await ctl(`${command} --context prod`)).code, second.requests]).toEqual([8, []])
  },
)

test('gives the cause for each host if all fail, and tries them all again', async () => {
  saveHosts('ssh://down', 'ssh://off')
  for (const _ of [1, 2])
    expect(await ctl('members')).toMatchObject({
      code: 8,
      stderr: expect.stringMatching(/none of the 2 hosts of context prod .*\n.*ssh to down failed.*\n.*ssh to off/),
    })
  expect(world.logins()).toHaveLength(4)
})

test("sends each https host only its own token, and only after checking that host's fingerprint", async () => {
  const [first, second] = [await daemon({ isTls: true }), await daemon({ isTls: true })]
  const tokenFile = (name: string): string => {
    writeFileSync(join(world.dir, name), name.repeat(16), { mode: 0o600 })
    return join(world.dir, name)
  }
  save({ api: first.api, tokenFile: tokenFile('one'), fingerprint: second.fingerprint })
  await ctl(
    `context add-host prod --api ${second.api} --api-token-file ${tokenFile('two')} --api-fingerprint ${second.fingerprint}`,
  )
  expect(await ctl('members')).toMatchObject({ code: 0, stderr: expect.stringContaining('does not match') })
  expect([first.requests, [...second.tokens]]).toEqual([[], [`Bearer ${'two'.repeat(16)}`]])
})

test('removing the first host promotes the next, and keeps the key but not the credentials', async () => {
  save({ api: 'https://alpha:7981', key: '/k', fingerprint: 'ab'.repeat(32) })
  for (const _ of [1, 2])
    expect((await ctl('context add-host prod --api ssh://beta')).stdout).toBe(
      'context prod uses https://alpha:7981, ssh://beta\n',
    )
  expect((await ctl('context rm-host prod --api ssh://gamma')).stderr).toContain('has no host ssh://gamma')
  await ctl('context rm-host prod --api https://alpha:7981')
  expect((await ctl('context rm-host prod --api ssh://beta')).stderr).toContain('is the only host')
  expect(saved()).toEqual({ api: 'ssh://beta', key: '/k' })
})

test.for([null, {}, [{}], [{ api: 'a:1', tokenFile: 1 }]])(
  'reports invalid fallbacks in the file (%#)',
  async fallbacks => {
    save({ api: 'ssh://down', fallbacks } as never)
    expect(await ctl('members')).toMatchObject({ code: 2, stderr: expect.stringMatching(/fallback.* of context prod/) })
  },
)

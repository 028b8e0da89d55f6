import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest'
import { createClient } from '../../../../cli/connection/client.ts'
import { addressOf, parseSshTarget } from '../../../../cli/connection/ssh/index.ts'
import { isRunning, standInWorld, type World } from './stand-in.ts'

let world: World
beforeEach(() => {
  world = standInWorld()
})
afterEach(() => world.close())

/** Creates an API client whose requests reach `listener` through the fake ssh. */
async function clientOf(listener: RequestListener, socketName = 'plain.sock') {
  await world.host('alpha')
  const socket = join(world.dir, socketName)
  const server = createServer(listener).listen(socket)
  await once(server, 'listening')
  const client = createClient({
    endpoint: { address: `ssh://alpha${socket}` },
    timeout: 20_000,
    signal: new AbortController().signal,
    ssh: { env: { PATH: `${world.dir}/bin:/usr/bin:/bin`, WORLD: world.dir } },
  })
  onTestFinished(async () => {
    await client.close()
    server.close().closeAllConnections()
  })
  return client
}

test.each(['ssh://alpha', 'ssh://me@corp.example@alpha:2222/run/a b.sock', 'ssh://root@[2001:db8::1]:22'])(
  'round-trips the SSH address %s',
  address => expect(addressOf(parseSshTarget(address))).toBe(address),
)

test.each([
  ['ssh://-v', 'cannot begin with "-"'],
  ['ssh://-v@alpha', 'cannot begin with "-"'],
  ['ssh://root@-v', 'cannot begin with "-"'],
  ['ssh://', 'host name is missing'],
  ['ssh://al pha', 'host name is missing or invalid'],
  ['ssh://a;b@alpha', 'user name is invalid'],
  ['ssh://alpha:70000', 'port must be'],
  ['ssh://2001:db8::1', 'needs brackets'],
  ['ssh://root:hunter2@alpha', 'cannot hold a password'],
])('%s is refused before ssh runs', async (address, cause) => {
  const { code, stderr } = await world.ctl(['members', '--api', address])
  expect(stderr).toContain(cause)
  expect(stderr).not.toContain('hunter2')
  expect([code, world.logins()]).toEqual([2, []])
})

test('shares one ssh process among all requests', async () => {
  const { fake } = await world.host('alpha')
  const { code } = await world.ctl(['init', '--api', 'ssh://admin@alpha:2222', '--key', join(world.dir, 'key')])
  expect(code).toBe(0)
  expect(fake.authority).toBeDefined()
  expect(world.logins()).toEqual([expect.stringContaining('-l admin -p 2222 -- alpha ')])
  expect(world.pids().filter(isRunning)).toEqual([])
})

test('delivers concurrent uploads intact to a socket whose path contains shell metacharacters', async () => {
  const client = await clientOf(async (request, response) => {
    const hash = createHash('sha256')
    for await (const part of request) hash.update(part)
    response.end(JSON.stringify(hash.digest('hex')))
  }, `it's $HOME "a".sock`)
  const bodies = [randomBytes(9 * 1024 * 1024), randomBytes(1), { token: 'text' }]
  const answers = await Promise.all(bodies.map(body => client.call('POST /v1/join', { body } as never)))
  const sent = bodies.map(body => (body instanceof Buffer ? body : JSON.stringify(body)))
  expect(answers).toEqual(sent.map(body => createHash('sha256').update(body).digest('hex')))
  expect(world.logins()).toHaveLength(1)
})

test('a stream fails when ssh is lost, and the next request logs in again', async () => {
  const client = await clientOf((request, response) =>
    request.url === '/v1/info' ? response.end('"again"') : response.write('event: update\ndata: 1\n\n'),
  )
  const updates = client.updates('GET /v1/members/watch', {} as never)
  expect((await updates.next()).value).toBe(1)
  process.kill(world.pids()[0]!, 'SIGKILL')
  await expect(updates.next()).rejects.toMatchObject({ code: 'unavailable' })
  expect(await client.call('GET /v1/info')).toBe('again')
  expect(world.logins()).toHaveLength(2)
})

test("a failed login shows ssh's own error", async () => {
  expect(await world.ctl(['members', '--api', 'ssh://down'])).toMatchObject({
    code: 8,
    stderr: 'fleetctl: members: ssh to down failed: ssh: connect to host down port 22: Connection refused\n',
  })
})

test('suggests installing OpenSSH when ssh is not on PATH', async () => {
  const { stderr } = await world.ctl(['members', '--api', 'ssh://alpha'], { PATH: world.dir })
  expect(stderr).toContain('install the OpenSSH client')
})

test('uses non-interactive sudo only when the socket is inaccessible', async () => {
  const { root, log } = await world.host('alpha')
  writeFileSync(join(root, 'uid'), '1000')
  writeFileSync(join(root, 'needs-password'), '')
  expect((await world.ctl(['info', '--api', 'ssh://alpha'])).code).toBe(0)
  expect((await world.ctl(['info', '--api', `ssh://alpha${root}/none.sock`])).stderr).toContain('no daemon answers')
  expect(log()).toEqual([])
  // Simulate an inaccessible directory with a regular file, because root can enter any real directory.
  const { stderr } = await world.ctl(['info', '--api', `ssh://alpha${root}/uid/fleetd.sock`])
  expect(stderr).toContain('sudo: a password is required; log in as root, or let admin use sudo without a password')
  expect(log()).toEqual(['sudo -n'])
})

test('an interrupt terminates the ssh process', async () => {
  const interrupt = new AbortController()
  await world.host('alpha', { 'GET /v1/info': () => new Promise(() => interrupt.abort(new Error('interrupted'))) })
  expect((await world.ctl(['info', '--api', 'ssh://alpha'], {}, interrupt.signal)).code).toBe(130)
  expect(world.pids().filter(isRunning)).toEqual([])
})

import { existsSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { PAGE_ROUTES } from '../../../protocol/api/page.ts'
import { ROUTES } from '../../../protocol/api/routes.ts'
import { authorityFrom, createFleetGenesis, generateKeyPair, type Millis } from '../../../protocol/index.ts'
import { eventually } from '../../support/wait.ts'
import { isRunning, type StandInHost, standInWorld, type World } from '../connection/ssh/stand-in.ts'
import { startUi } from './support.ts'

let world: World
let alpha: StandInHost
let env: NodeJS.ProcessEnv
let local: string[]
beforeEach(async () => {
  world = standInWorld()
  alpha = await world.host('alpha')
  env = { PATH: `${world.dir}/bin:/usr/bin:/bin`, HOME: world.dir, WORLD: world.dir }
  local = ['--api', `unix:${alpha.root}/var/lib/fleetd/fleetd.sock`]
})
afterEach(() => world.close())

const RESTART = { id: '1', seen: '', action: { verb: 'restart' } }
const ACTION = '/action.json?group=web&app=shop'

test('answers only requests with the token of its link, and sets no cookie', async () => {
  const ui = await startUi(local, env)
  expect(ui.url.hostname).toBe('127.0.0.1')
  const wrong = [{}, { authorization: 'Bearer ' }, { authorization: `Bearer ${'x'.repeat(ui.token.length)}` }]
  for (const headers of [...wrong, { cookie: `token=${ui.token}` }]) {
    for (const path of ['/v1/info', '/v1/members/watch', '/access.json', ACTION, `/v1/info?token=${ui.token}`])
      expect((await ui.ask(path, { headers })).status, path).toBe(401)
    expect((await ui.ask(ACTION, { headers, body: RESTART })).status).toBe(401)
  }
  const { status, headers, text } = await ui.ask('/v1/info')
  expect([status, JSON.parse(text).id]).toEqual([200, alpha.fake.id])
  expect(headers).toMatchObject({ 'referrer-policy': 'no-referrer', 'cache-control': 'no-store' })
  expect(headers['content-security-policy']).toContain("frame-ancestors 'none'")
  expect(headers).not.toHaveProperty('set-cookie')
  expect((await startUi(local, env)).token).not.toBe(ui.token)
})

test('refuses another site even if that has the token', async () => {
  const ui = await startUi(local, env)
  const foreign = [{ host: 'rebound.example' }, { origin: 'http://127.0.0.1:1' }, { 'sec-fetch-site': 'same-site' }]
  for (const each of foreign) {
    const headers = { authorization: `Bearer ${ui.token}`, ...each }
    expect((await ui.ask('/v1/info', { headers })).status).toBe(403)
    expect((await ui.ask(ACTION, { headers, body: RESTART })).status).toBe(403)
  }
})

test("forwards only the page's routes", async () => {
  const ui = await startUi(local, env)
  for (const name of Object.keys(ROUTES).filter(name => !PAGE_ROUTES.some(each => each === name))) {
    const [method, path] = name.replaceAll(/:\w+/g, 'x').split(' ') as [string, string]
    expect((await ui.json(path, method === 'GET' ? undefined : {})).detail, name).toContain('no such route')
  }
  for (const path of ['/v1/info/../monitor', '/v1/rollouts/web%2Fdraft', '/v1/rollouts/..', '/../package.json'])
    expect((await ui.ask(path)).status, path).toBe(404)
})

test('is read-only without a key, and says so', async () => {
  const ui = await startUi(local, env)
  expect((await ui.json('/rights.json?group=web&app=shop')).refusal).toContain('there is no key at')
  expect(await ui.json(ACTION, RESTART)).toMatchObject({ code: 'refused' })
  expect(await ui.stop()).toMatchObject({ code: 0, stderr: expect.stringContaining('the page is read-only') })
})

test('stops before printing a link if the daemon, the chosen key, its passphrase or the port is missing', async () => {
  await expect(startUi(['--api', `unix:${world.dir}/none.sock`], env)).rejects.toThrow('no daemon answers')
  const key = ['--key', join(world.dir, 'locked.key')]
  await expect(startUi([...local, ...key], env)).rejects.toThrow('there is no key at')
  await world.ctl([...key, 'key', 'new'], { FLEETCTL_PASSPHRASE: 'open sesame' })
  await expect(startUi([...local, ...key], env)).rejects.toThrow(/the key is encrypted.*--read-only/)
  const { url } = await startUi([...local, ...key], { ...env, FLEETCTL_PASSPHRASE: 'open sesame' })
  const second = await world.ctl([...local, 'ui', '--port', url.port])
  expect(second).toMatchObject({ stdout: '', stderr: expect.stringContaining('the port is in use') })
})

test("gives the browser a private file instead of the link, and none of fleetctl's secrets", async () => {
  const [browser, seen] = [join(world.dir, 'bin/xdg-open'), join(world.dir, 'seen')]
  writeFileSync(browser, `#!/bin/sh\n{ echo "$@"; env; } >${seen}.new; mv ${seen}.new ${seen}`, { mode: 0o755 })
  await startUi(local, env)
  expect(readdirSync(world.dir).filter(name => name.endsWith('.html'))).toEqual([])
  const ui = await startUi(local, { ...env, DISPLAY: ':0', FLEETCTL_PASSPHRASE: 'open sesame' })
  await eventually('the browser', () => existsSync(seen))
  const given = readFileSync(seen, 'utf8')
  expect(given).not.toContain(ui.token)
  expect(given).not.toContain('sesame')
  const file = given.split('\n')[0]!
  expect(statSync(file).mode & 0o777).toBe(0o600)
  expect(readFileSync(file, 'utf8')).toContain(ui.url.href)
  await ui.stop()
  expect(existsSync(file)).toBe(false)
})

test("reports a lost SSH tunnel, does not log in for every poll, and goes on with the context's next host", async () => {
  const beta = await world.host('beta')
  const authority = authorityFrom(createFleetGenesis(generateKeyPair(), alpha.fake.id, Date.now() as Millis).chain)
  for (const { fake } of [alpha, beta]) fake.authority = authority
  expect(await world.ctl(['context', 'add', 'shop', '--api', 'ssh://alpha'])).toMatchObject({ code: 0 })
  expect(await world.ctl(['context', 'add-host', 'shop', '--api', 'ssh://beta'])).toMatchObject({ code: 0 })
  const ui = await startUi(['--context', 'shop'], env)
  expect((await ui.json('/v1/info')).id).toBe(alpha.fake.id)
  const now = performance.now()
  const clock = vi.spyOn(performance, 'now').mockReturnValue(now)
  renameSync(alpha.root, `${alpha.root}.gone`)
  for (const pid of world.pids().filter(isRunning)) process.kill(pid)
  await eventually('the loss', async () => (await ui.json('/v1/info')).detail?.includes('Connection refused'))
  const logins = world.logins().length
  for (let poll = 0; poll < 10; poll++) expect((await ui.json('/v1/info')).code).toBe('unavailable')
  expect(world.logins().length).toBeLessThanOrEqual(logins + 2)
  clock.mockReturnValue(now + 60_000)
  expect((await ui.json('/v1/info')).id).toBe(beta.fake.id)
  await ui.stop()
  expect(world.pids().filter(isRunning)).toEqual([])
})

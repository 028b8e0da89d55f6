import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, expectExit, IMPATIENT, untilAlive, writeFiles } from '../deploy/fleet.ts'

// The app runs in group web, and a host in another group serves the web UI. The tests run in order.

const ROOT = 0
const NOBODY = 65_534
/**
 * A string that stands for private data. It is planted in the app's output, the app's `env`, the health check's output
 * and an event's payload.
 */
const PRIVATE = 'hunter2'

describe.skipIf(lacks('root', 'curl'))('the web listener of a root daemon', () => {
  let box: Sandbox
  let viewer: Daemon
  let host: Daemon
  let address: string

  async function get(uid: number, path: string): Promise<{ status: number; body: string }> {
    const args = ['-qsS', '--noproxy', '*', '-w', '\n%{http_code}', `http://${address}${path}`]
    const { stdout } = await promisify(execFile)('curl', args, { uid, gid: uid })
    return { status: Number(stdout.slice(-3)), body: stdout.slice(0, -4) }
  }

  const untilShown = (uid: number, path: string, text = PRIVATE) =>
    eventually(`${path} to show ${text}`, async () => (await get(uid, path)).body.includes(text))

  beforeAll(async () => {
    box = await sandbox()
    address = `127.0.0.1:${await freePort()}`
    const daemons = await box.fleet(2, at =>
      at === 0 ? { group: 'ops', flags: ['--web', address] } : { group: 'web' },
    )
    ;[viewer, host] = daemons as [Daemon, Daemon]
    await untilAlive(viewer, 2)
    const directory = writeFiles(join(box.dir, 'shop'), { 'index.html': 'shop' })
    const run = {
      command: 'echo "connecting with $PASSWORD"; exec sleep 3600',
      env: { PASSWORD: PRIVATE },
      checks: [{ exec: 'echo "$PASSWORD"; test ! -e "$FLEET_DATA/broken"', interval: '500ms', failures: 1 }],
    }
    const shop = { name: 'shop', group: 'web' }
    expectExit(await deploy(viewer, directory, { ...shop, run }, '--version', '1'), 0)
    const failing = { ...run, checks: [{ ...run.checks[0], exec: 'echo "$PASSWORD"; false' }] }
    expectExit(await deploy(viewer, directory, { ...shop, run: failing, rollout: IMPATIENT }, '--version', '2'), 3)
    writeFiles(join(host.dir, 'data/shop'), { broken: '' })
    expectExit(await viewer.ctl('event', 'rotate', PRIVATE), 0)
  })
  afterAll(() => box?.close())

  test.each([
    ['/v1/logs/web/shop', PRIVATE],
    ['/v1/images/shop:1', PRIVATE],
    ['/v1/audit?node=n1', PRIVATE],
    ['/v1/why/n1', PRIVATE],
    ['/v1/events', Buffer.from(PRIVATE).toString('base64url')],
  ])('serves %s to root, and tells other users how to get access', async (path, text) => {
    await untilShown(ROOT, path, text)
    const { status, body } = await get(NOBODY, path)
    expect(body).not.toContain(text)
    expect(status).toBe(403)
    expect(JSON.parse(body).detail).toMatch(/only to root, and this connection is from uid 65534.*webAccess: all/)
  })

  test.each([
    '/v1/members',
    '/v1/apps',
    '/v1/rollouts',
    '/v1/rollouts/web',
    '/v1/rollouts/web/hosts',
    '/v1/rollouts/web/history',
    '/v1/ledger/web',
    '/v1/evidence',
  ])('removes app output from %s before serving it to other users', async path => {
    await untilShown(ROOT, path)
    const { status, body } = await get(NOBODY, path)
    expect(status).toBe(200)
    expect(body).not.toContain(PRIVATE)
    expect(body).toContain('(reason withheld)')
  })

  test('shows every user the members and their health', async () => {
    const { members } = JSON.parse((await get(NOBODY, '/v1/members')).body)
    expect(members).toContainEqual(
      expect.objectContaining({
        name: 'n1',
        status: 'alive',
        health: 'failing',
        layers: [expect.objectContaining({ version: 'shop:1' })],
      }),
    )
    for (const path of ['/', '/v1/info', '/v1/images', '/v1/divergence', '/v1/drift?node=n1', '/v1/audit/verify'])
      expect((await get(NOBODY, path)).status, path).toBe(200)
  })

  test("rejects an app's request for another app's output", async () => {
    const command = `curl -qs --noproxy '*' http://${address}/v1/logs/web/shop >"$FLEET_DATA/got"; exec sleep 3600`
    const directory = writeFiles(join(box.dir, 'reader'), { 'index.html': 'reader' })
    expectExit(await deploy(viewer, directory, { name: 'reader', group: 'ops', run: { command } }), 0)
    const got = await eventually('an answer', () => readFileSync(join(viewer.dir, 'data/reader/got'), 'utf8') || false)
    expect(got).not.toContain(PRIVATE)
    expect(JSON.parse(got)).toMatchObject({ code: 'unauthorized' })
  })

  test('shows everything to every user with --web-access all', async () => {
    viewer = await viewer.restart({ flags: ['--web', address, '--web-access', 'all'] })
    for (const path of ['/v1/logs/web/shop', '/v1/images/shop:1', '/v1/members']) await untilShown(NOBODY, path)
  })
})

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { freePort } from '../../support/ports.ts'
import { bodyAt, deploy, expectExit, httpCheck, IMPATIENT, PATIENT, writeFiles } from '../deploy/fleet.ts'

let box: Sandbox
let host: Daemon
beforeAll(async () => {
  box = await sandbox()
  host = await box.start({ name: 'n0', init: true, group: 'web' })
})
afterAll(() => box?.close())

const release = (name: string, run: object, files: Record<string, string> = {}, rollout: object = PATIENT) =>
  deploy(host, writeFiles(join(box.dir, name), { name, ...files }), { name, run, rollout })

/** Returns a server script that responds with the app's name. If the port is taken, the script keeps running anyway. */
const server = (port: number): Record<string, string> => ({
  'server.cjs': `require('http').createServer((_, response) => response.end(process.env.FLEET_LAYER))
    .listen(${port}, '127.0.0.1').on('error', () => setInterval(() => {}, 1000))`,
})
const SERVE = [process.execPath, 'server.cjs']
const UNMIGRATED = { exec: '[ ! -e $FLEET_DATA/migrated ]', interval: '200ms', timeout: '20s' }

describe.concurrent('deploy', () => {
  test("fails fast on a mistyped command, and prints the command's output", async ({ expect }) => {
    expectExit(await release('typo', { command: 'sleep 600' }), 0)
    const failed = await release('typo', { command: 'slep 600' }, {}, { minHealthy: '10s', deadline: '1h' })
    expectExit(failed, 3)
    expect(failed.stdout).toMatch(/n0: the program ended \(exit 127\).*\n {2}\| .*slep: /)
    expect(failed.stderr).toContain('n0 failed: the command cannot be run')
  })

  test('succeeds if the program exits a few times at startup and then stays up', async ({ expect }) => {
    const command = 'echo >> $FLEET_DATA/n; [ $(wc -l < $FLEET_DATA/n) -gt 3 ] && exec sleep 600; echo no db; exit 1'
    const done = await release('waits', { command }, {}, { minHealthy: '3s', deadline: '100s' })
    expectExit(done, 0)
    expect(done.stdout.match(/\| no db/g)).toHaveLength(1)
  })

  test('refuses an app that declares the port of another app', async ({ expect }) => {
    const port = await freePort()
    const run = { command: SERVE, env: { PORT: port }, checks: [httpCheck(port)] }
    expectExit(await release('shop', run, server(port)), 0)
    const refused = await release('store', run, server(port))
    expect(refused.code).not.toBe(0)
    expect(refused.stderr).toContain(`n0: app shop already uses port ${port};`)
  })

  test('a deploy fails if a different app answers its health check', async ({ expect }) => {
    const port = await freePort()
    const run = { command: SERVE, checks: [httpCheck(port)] }
    expectExit(await release('old', run, server(port)), 0)
    const failed = await release('new', run, server(port), { minHealthy: '200ms', deadline: '5s' })
    expectExit(failed, 1)
    expect(failed.stderr).toMatch(new RegExp(`port ${port} is in use by .* of app old`))
    expect(await bodyAt(0, port)).toBe('old')
  })

  test('a rollback resets the paths in run.writable to their contents in the image', async ({ expect }) => {
    const command = `[ ! -e tmp/pid ] && [ ! -e app.pid ] || exit 1
      cat tmp/seed >> $FLEET_DATA/seen; echo changed > tmp/seed; ln -s $FLEET_DATA tmp/data
      echo $$ | tee tmp/pid app.pid; exec sleep 600`
    const checks = [{ exec: 'kill -0 $(cat app.pid)', interval: '200ms', timeout: '20s' }]
    const writable = ['tmp', 'app.pid']
    expectExit(await release('pid', { command, writable, checks }, { 'tmp/seed': 'seed\n' }), 0)
    const failed = await release('pid', { command: ['./missing'] }, {}, { minHealthy: '1s', deadline: '20s' })
    expectExit(failed, 3)
    expect(failed.stderr).toContain('is back and healthy on 1 host')
    expect(readFileSync(join(host.dir, 'data/pid/seen'), 'utf8')).toBe('seed\nseed\n')
  })

  test('does not report a successful rollback if the previous release stays down', async ({ expect }) => {
    expectExit(await release('down', { command: 'exec sleep 600', checks: [UNMIGRATED] }), 0)
    const run = { command: 'touch $FLEET_DATA/migrated; exec sleep 600', checks: [{ exec: 'false' }] }
    const failed = await release('down', run, {}, IMPATIENT)
    expectExit(failed, 3)
    expect(failed.stderr).toMatch(/the deploy of \S+ failed, and the earlier release has not recovered/)
  })

  test('warns of a resource limit that the host cannot enforce, and repeats the warning in status', async ({
    expect,
  }) => {
    const done = await release('limited', { command: 'sleep 600', resources: { memory: '64M' } })
    expectExit(done, 0)
    expect(done.stderr).toContain('n0: fleetd cannot enforce run.resources')
    expect((await host.ctl('status', 'limited')).stdout).toContain('limited on n0: fleetd cannot enforce run.resources')
  })
})

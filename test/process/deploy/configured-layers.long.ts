import { execFileSync } from 'node:child_process'
import { chownSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'
import { bodyAt, deploy, expectExit, httpCheck, writeFiles } from './fleet.ts'

// Tests layers that are defined in a host's own configuration rather than by a release.

const SERVER = `require('node:http').createServer((_, response) => response.end(process.env.TEXT)).listen(process.env.PORT, '127.0.0.1')`

let box: Sandbox
let port: number
beforeEach(async () => {
  box = await sandbox()
  port = await freePort()
})
afterEach(() => box.close())

const layers = (TEXT: string, more = {}) => ({
  app: {
    driver: 'process',
    command: ['node', 'v1.js'],
    env: { TEXT, PORT: String(port) },
    checks: [httpCheck(port)],
    ...more,
  },
})

async function rollOut(host: Daemon, version: string, files: Record<string, string>, deadline = '60s') {
  const directory = writeFiles(join(box.dir, 'images', version), { 'package.json': '{}', ...files })
  await host.json('image', 'build', directory, '--name', 'shop', '--version', version)
  return host.ctl(
    'rollout',
    'start',
    '--layer',
    'app',
    '--image',
    `shop:${version}`,
    '--min-healthy',
    '500ms',
    '--deadline',
    deadline,
  )
}

async function running(TEXT: string) {
  const host = await box.start({ name: 'a', init: true, layers: layers(TEXT) })
  expectExit(await rollOut(host, 'v1', { 'v1.js': SERVER }), 0)
  return host
}

const divergence = async (host: Daemon) => (await host.ctl('divergence')).stdout

test("fleetctl divergence reports a layer's edited env setting until a rollout or restart applies it", async () => {
  let host = await (await running('one')).restart({ layers: layers('two') })
  expect(await bodyAt(0, port)).toBe('one')
  await eventually('it to be diverged', async () => (await divergence(host)).includes('fleetctl restart app'))
  expect((await host.ctl('status')).stdout).toContain('app on a: its configured run settings differ from those in use')
  expectExit(await rollOut(host, 'v1', { 'v1.js': SERVER }), 0)
  expect(await bodyAt(0, port)).toBe('two')
  await eventually('it to be in line', async () => !(await divergence(host)).includes('fleetctl restart app'))

  host = await host.restart({ layers: layers('three') })
  expectExit(await host.ctl('restart', 'app'), 0)
  expect(await bodyAt(0, port)).toBe('three')
})

test('a rollback restores the previous command along with the previous image', async () => {
  const host = await (await running('one')).restart({ layers: layers('two', { command: ['node', 'v2.js'] }) })
  const failed = await rollOut(host, 'v2', { 'v2.js': 'console.log("v2 is broken"); process.exit(1)' }, '3s')
  expectExit(failed, 3)
  expect(failed.stderr).toContain('| v2 is broken')
  await eventually('v1 to answer', async () => (await bodyAt(0, port)) === 'one')
})

test('a restart with broken settings reverts to the previous settings', async () => {
  const host = await (await running('one')).restart({ layers: layers('two', { command: ['node', 'typo.js'] }) })
  expectExit(await host.ctl('restart', 'app', '--deadline', '3s'), 3)
  await eventually('v1 to answer', async () => (await bodyAt(0, port)) === 'one')

  const corrected = await host.restart({ layers: layers('two') })
  expectExit(await corrected.ctl('restart', 'app', '--deadline', '60s', '--min-healthy', '200ms'), 0)
  expect(await bodyAt(0, port)).toBe('two')
})

test("a layer whose command never worked starts without a new rollout once the host's config is fixed", async () => {
  const host = await box.start({ name: 'a', init: true, layers: layers('one', { command: ['node', 'typo.js'] }) })
  expectExit(await rollOut(host, 'v1', { 'v1.js': SERVER }, '1s'), 4)
  await host.restart({ layers: layers('one') })
  await eventually('v1 to answer', async () => (await bodyAt(0, port)) === 'one')
})

test("a layer in the host's configuration overrides a release's run settings, and deploy warns of this", async () => {
  const host = await box.start({ name: 'a', init: true, layers: layers('of the host') })
  const directory = writeFiles(join(box.dir, 'shop'), { 'v1.js': SERVER, 'package.json': '{}' })
  const file = { name: 'shop', layer: 'app', run: { command: 'exit 1' } }
  expect(await deploy(host, directory, { ...file, preDeploy: 'true' })).toMatchObject({
    code: 5,
    stderr: expect.stringContaining("so it cannot run the release's preDeploy"),
  })
  const result = await deploy(host, directory, file)
  expectExit(result, 0)
  expect(result.stderr).toContain(
    "a: layer app is defined in the host's configuration, which overrides the release's run settings",
  )
  expect(await bodyAt(0, port)).toBe('of the host')
})

const nginx = () => ({
  files: {
    'html/index.html': 'from the slot',
    'tmp/.keep': '',
    'nginx.conf': `daemon off; pid nginx.pid; error_log stderr; events {}
      http { ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(kind => `${kind}_temp_path tmp/${kind};`).join(' ')}
        access_log off; server { listen 127.0.0.1:${port}; root html; } }`,
  },
  layers: layers('', {
    command: ['/usr/sbin/nginx', '-e', 'stderr', '-p', '.', '-c', 'nginx.conf'],
    drift: { ignore: ['nginx.pid', 'tmp'] },
  }),
})

test.skipIf(lacks('root', 'nginx'))("under a root daemon, nginx workers can read the image's files", async () => {
  const host = await box.start({ name: 'a', init: true, layers: nginx().layers })
  expectExit(await rollOut(host, 'v1', nginx().files), 0)
  expect(await bodyAt(0, port)).toBe('from the slot')
  expectExit(await host.ctl('drift', '--scan'), 0)
})

test.skipIf(lacks('root', 'nginx', 'setpriv'))(
  'under an unprivileged daemon, nginx can write to the paths in drift.ignore',
  async () => {
    const uid = Number(execFileSync('id', ['-u', 'nobody'], { encoding: 'utf8' }))
    const founder = await box.start({ name: 'founder', init: true, group: 'ops' })
    const { token } = await founder.json<{ token: string }>('invite')
    chownSync(writeFiles(join(box.dir, 'a'), {}), uid, uid)
    const program = await readableDaemon(box.dir)
    const within = ['setpriv', `--reuid=${uid}`, `--regid=${uid}`, '--clear-groups']
    const host = await box.start({ name: 'a', join: [token], layers: nginx().layers, within, program })
    expectExit(await rollOut(host, 'v1', nginx().files), 0)
    expect(readFileSync(join(host.dir, 'layers/app/slots/a/nginx.pid'), 'utf8')).toMatch(/^\d+\n$/)
    expectExit(await host.ctl('drift', '--scan'), 0)
  },
)

/** Bundles the daemon into `directory` for an unprivileged user, since the checkout may be readable only by root. */
async function readableDaemon(directory: string): Promise<string> {
  const { bundleAgent } = await import('../../../build.mjs')
  await bundleAgent(join(directory, 'program'))
  writeFiles(join(directory, 'program'), { 'package.json': '{ "type": "module" }' })
  return join(directory, 'program/fleetd.js')
}

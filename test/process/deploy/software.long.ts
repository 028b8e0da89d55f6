import { execFileSync } from 'node:child_process'
import { chmodSync, cpSync, existsSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'
import { addressOf, bodyAt, deploy, expectExit, httpCheck, LONG_ENOUGH_TO_FAIL, webFleet, writeFiles } from './fleet.ts'

// Deploys third-party software to hosts that have no layers in their configuration.

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 2)
})
afterAll(() => box.close())

type Version = 'v1' | 'v2' | 'broken'
const sh = (cwd: string, script: string) => execFileSync('/bin/sh', ['-ec', script], { cwd, encoding: 'utf8' })

interface App {
  /** Writes the app's files for `version` into the directory, and returns the app-specific keys of deploy.yaml. */
  build(directory: string, version: Version, port: number): object
  /** The error text that a deploy of the broken version must print. */
  complaint: string
  answer?(host: number, port: number): Promise<string> | string
  afterFirst?(port: number): void | Promise<void>
}

/**
 * Deploys and upgrades an app, checks that a broken version is rolled back, and scans for drift twice. Returns the
 * app's port.
 */
async function goesThroughItsLife(name: string, { build, complaint, answer = bodyAt, afterFirst }: App) {
  const port = await freePort()
  const directory = writeFiles(join(box.dir, 'apps', name), {})
  const answers = () => Promise.all(hosts.map((_, at) => answer(at, port)))
  const release = (version: Version, more = {}) =>
    deploy(hosts[0], directory, { name, ...build(directory, version, port), ...more }, '--version', version)

  expectExit(await release('v1'), 0)
  expect(await answers()).toEqual(['v1', 'v1'])
  await afterFirst?.(port)
  expectExit(await release('v2'), 0)
  expect(await answers()).toEqual(['v2', 'v2'])

  const broken = await release('broken', { rollout: LONG_ENOUGH_TO_FAIL })
  expectExit(broken, 3)
  expect(broken.stderr).toMatch(/^n[01] failed: /m)
  expect(broken.stderr).toContain(complaint)
  await eventually('v2 to answer again', async () => (await answers()).every(each => each === 'v2'))

  for (const host of [...hosts, ...hosts]) {
    const { layers } = await host.json<{ layers: { layer: string }[] }>('drift', '--scan', '--timeout', '60s')
    expect(layers.find(({ layer }) => layer === name)).toMatchObject({ marks: [], compared: { total: 0, error: null } })
  }
  return port
}

/** The users of the processes whose working directory or executable is in an app's slots. */
function usersOf(app: string): string[] {
  const slots = join(hosts[0].dir, 'layers', app)
  const script = 'for p in /proc/[0-9]*; do readlink $p/cwd $p/exe | grep -qF "$0/" && stat -c %U $p; done; true'
  return [...new Set(execFileSync('/bin/sh', ['-c', script, slots], { encoding: 'utf8' }).trim().split('\n'))]
}

test.skipIf(lacks('root', 'nginx'))("Debian's nginx runs as www-data", async () => {
  const port = await goesThroughItsLife('nginx', {
    complaint: 'unknown directive "no_such_thing"',
    build(directory, version, port) {
      const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
        kind => `${kind}_temp_path tmp/${kind};`,
      )
      writeFiles(directory, {
        'html/index.html': version,
        'nginx.conf': `daemon off; pid nginx.pid; error_log stderr; events {} ${version === 'broken' ? 'no_such_thing;' : ''}
          http { ${temporary.join(' ')} access_log /dev/stdout; server { include tmp/listen.conf; root html; } }`,
      })
      const command = `echo "listen $FLEET_ADDRESS:${port};" > tmp/listen.conf && exec /usr/sbin/nginx -e stderr -p . -c nginx.conf`
      return { run: { command, user: 'www-data', writable: ['tmp', 'nginx.pid'], checks: [httpCheck(port)] } }
    },
  })
  expect(usersOf('nginx')).toEqual(['www-data'])
  await bodyAt(0, port, '/asked-for')
  const log = join(hosts[0].dir, 'layers/nginx/app.log')
  await eventually('the access log', () => readFileSync(log, 'utf8').includes('GET /asked-for'))
})

test.skipIf(lacks('root', 'redis-server', 'redis-cli'))(
  'Redis keeps its keys across an upgrade and a rollback',
  async () => {
    const redis = (host: number, port: number, ...command: string[]) =>
      execFileSync('redis-cli', ['-h', addressOf(host), '-p', String(port), ...command], { encoding: 'utf8' }).trim()
    const port = await goesThroughItsLife('redis', {
      complaint: 'Bad directive',
      answer: (host, port) => redis(host, port, 'config', 'get', 'proc-title-template').split('\n')[1]!,
      afterFirst: port => hosts.forEach((_, at) => void redis(at, port, 'set', 'colour', `colour of ${at}`)),
      build(directory, version, port) {
        const setting = version === 'broken' ? 'no-such-thing yes' : `proc-title-template ${version}`
        writeFiles(directory, { 'redis.conf': `port ${port}\nsave 60 1\n${setting}\n` })
        const command = ['redis-server', 'redis.conf', '--bind', '${FLEET_ADDRESS}', '--dir', '${FLEET_DATA}']
        const ping = `redis-cli -h $FLEET_ADDRESS -p ${port} ping | grep -q PONG`
        return { run: { command, user: 'redis', checks: [{ exec: ping, interval: '100ms', timeout: '5s' }] } }
      },
    })
    expect(hosts.map((_, at) => redis(at, port, 'get', 'colour'))).toEqual(['colour of 0', 'colour of 1'])
    expect(readdirSync(join(hosts[0].dir, 'data/redis'))).toEqual(['dump.rdb'])
  },
)

test.skipIf(lacks('root', '/usr/bin/python3'))('a Python app in a venv uses its compiled bytecode', async () => {
  await goesThroughItsLife('python', {
    complaint: "No module named 'no_such_thing'",
    build(directory, version, port) {
      if (!existsSync(join(directory, 'venv'))) sh(directory, '/usr/bin/python3 -m venv --without-pip venv')
      const packages = sh(directory, 'echo venv/lib/*/site-packages').trim()
      writeFiles(directory, {
        [`${packages}/shop.py`]: version === 'broken' ? 'import no_such_thing' : `VERSION = b"${version}"`,
        'app.py': `import os, shop
from wsgiref.simple_server import make_server
def app(environ, start):
    start("200 OK", [])
    return [shop.VERSION]
make_server(os.environ["FLEET_ADDRESS"], ${port}, app).serve_forever()
`,
      })
      sh(directory, 'venv/bin/python -m compileall -fq .')
      // With -v, Python logs whether each module's cached bytecode is up to date.
      return { run: { command: `venv/bin/python ${version === 'v1' ? '-v' : ''} app.py`, checks: [httpCheck(port)] } }
    },
    afterFirst() {
      const output = readFileSync(join(hosts[0].dir, 'layers/python/app.log'), 'utf8')
      expect(output).toMatch(/shop\.cpython-\d+\.pyc matches/)
      expect(output).not.toContain("bytecode is stale for 'shop'")
    },
  })
})

/** Copies an npm package and its dependencies from this checkout, in the layout of `npm install`. */
function install(name: string, into: string, from = resolve(import.meta.dirname, '../../..')): void {
  const nested = join(from, 'node_modules', name)
  const source = existsSync(nested) ? nested : resolve(import.meta.dirname, '../../../node_modules', name)
  const target = join(into, source.slice(source.indexOf('/node_modules/')))
  if (existsSync(join(target, '.installed'))) return
  cpSync(source, target, { recursive: true })
  writeFiles(target, { '.installed': '' })
  const { dependencies = {} } = JSON.parse(readFileSync(join(source, 'package.json'), 'utf8'))
  for (const each of Object.keys(dependencies)) install(each, into, source)
}

test('an Express app runs with its node_modules', async () => {
  await goesThroughItsLife('express', {
    complaint: 'check http',
    build(directory, version, port) {
      install('express', directory)
      const handler = version === 'broken' ? 'response.sendStatus(500)' : `response.send("${version}")`
      writeFiles(directory, {
        'package.json': '{}',
        'server.js': `require("express")().get("/", (_, response) => { ${handler} }).listen(process.env.PORT, process.env.FLEET_ADDRESS)`,
      })
      return { run: { command: 'node server.js', env: { PORT: port }, checks: [httpCheck(port)] } }
    },
  })
})

test.skipIf(lacks('root', '/usr/bin/busybox'))('deploys an app whose source is a single busybox binary', async () => {
  await goesThroughItsLife('busybox', {
    complaint: 'applet not found',
    build(_directory, version, port) {
      const serve = `echo ${version} > $FLEET_DATA/index.html; exec ./busybox httpd -f -p $FLEET_ADDRESS:${port} -h $FLEET_DATA`
      const command = version === 'broken' ? './busybox no-such-thing' : serve
      return { source: '/usr/bin/busybox', run: { command, checks: [httpCheck(port)] } }
    },
  })
  expect(usersOf('busybox')).toEqual(['nobody'])
})

test.skipIf(lacks('root', '/usr/bin/busybox', 'zip')).each([
  ['site.tar.gz', 'tar -czf ../site.tar.gz .'],
  ['site.zip', 'zip -qr ../site.zip .'],
])('unpacks and runs a release from the archive %s', async (source, pack) => {
  await goesThroughItsLife(source, {
    complaint: "can't change directory to 'www'",
    build(directory, version, port) {
      rmSync(directory, { recursive: true })
      const tree = writeFiles(join(directory, 'tree'), {
        start: `#!/bin/sh\nexec bin/busybox httpd -f -p $FLEET_ADDRESS:${port} -h www\n`,
        ...(version === 'broken' ? {} : { 'www/index.html': version }),
      })
      chmodSync(join(tree, 'start'), 0o755)
      cpSync('/usr/bin/busybox', join(tree, 'bin/busybox'))
      sh(tree, pack)
      return { source, run: { command: ['./start'], checks: [httpCheck(port)] } }
    },
  })
})

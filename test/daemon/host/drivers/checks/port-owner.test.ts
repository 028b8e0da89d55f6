import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { afterEach, describe, expect, test } from 'vitest'
import { isLocalAddress } from '../../../../../daemon/host/drivers/checks/listeners.ts'
import { type Finding, foreignAnswer, isMistaken } from '../../../../../daemon/host/drivers/checks/port-owner.ts'
import { type PortUser, sharedPort } from '../../../../../daemon/host/drivers/checks/ports.ts'
import { type ProcessInfo, processInfo } from '../../../../../daemon/host/drivers/process/process-table.ts'
import { settings } from '../../../../../protocol/index.ts'
import { freePort } from '../../../../support/ports.ts'

const program = (run: object): PortUser => ({ runtime: 'process', run: settings.runSchema.parse(run) })
const container = (run: object): PortUser => ({ ...program(run), runtime: 'container' })
const checkOf = (port: number, path = '/', host = '127.0.0.1') => ({
  checks: [{ http: `http://${host}:${port}${path}` }],
})
const withPort = (port: number, host?: string) => program({ env: { PORT: `${port}` }, ...checkOf(port, '/', host) })

describe('port ownership on real sockets', () => {
  const children: ChildProcess[] = []
  afterEach(() => {
    for (const child of children.splice(0)) child.kill('SIGKILL')
  })

  /** Starts a process that belongs to `app`. The process listens on `port` if one is given. */
  async function start(app: string, port?: number, host = '127.0.0.1'): Promise<ProcessInfo> {
    const listen = `$s = IO::Socket::IP->new(LocalHost => '${host}', LocalPort => ${port}, Listen => 1, ReusePort => 1) or die;`
    const script = `${port === undefined ? '' : listen} $| = 1; print 1; sleep 600`
    const child = spawn('/usr/bin/perl', ['-MIO::Socket::IP', '-e', script], { env: { FLEET_LAYER: app } })
    children.push(child)
    await once(child.stdout, 'data')
    return processInfo(child.pid!)!
  }
  const ask = (user: PortUser, own: ProcessInfo): Promise<string | undefined> =>
    foreignAnswer({ ...user, isProven: false, processes: async () => [own] }, user.run.checks[0]!)

  test.each(['127.0.0.1', '::ffff:127.0.0.1'])('fails a check if another app listens on %s', async address => {
    const port = await freePort()
    const other = await start('old', port, address)
    expect(await ask(withPort(port, 'localhost'), await start('new'))).toContain(`perl (pid ${other.pid}) of app old`)
    expect(await ask(withPort(port), other)).toBeUndefined()
  })

  test('fails a check if another app shares the port', async () => {
    const port = await freePort()
    await start('old', port)
    expect(await ask(program(checkOf(port)), await start('new', port))).toContain('of app old')
  })

  test('accepts a health check answered by a proxy in front of the program', async () => {
    const port = await freePort()
    await start('proxy', port)
    expect(await ask(program(checkOf(port)), await start('new', await freePort()))).toBeUndefined()
    expect(await ask(withPort(port), await start('new', port, '127.0.0.2'))).toBeUndefined()
  })
})

const holder = (name: string, more: Partial<Finding['holder']> = {}): Finding['holder'] => ({
  name,
  app: undefined,
  isOlder: true,
  ...more,
})
const PUBLISHES = container({ ports: ['8080:80'], ...checkOf(8080) })
const SERVICE = { services: { web: { port: 8080 } } }

test.each([
  ['a process that holds PORT', withPort(8080), holder('java'), true],
  ['a process that holds the port of its service', program({ ...SERVICE, ...checkOf(8080) }), holder('java'), true],
  [
    'a process that holds the port in its command',
    program({ command: 'x -b :8080', ...checkOf(8080) }),
    holder('x'),
    true,
  ],
  ["an older container's forwarder", PUBLISHES, holder('conmon'), true],
  ["its own container's forwarder", PUBLISHES, holder('docker-proxy', { isOlder: false }), false],
  ['the container engine', PUBLISHES, holder('dockerd'), false],
  ['a web server that serves its files', program({ ...SERVICE, ...checkOf(8080) }), holder('nginx'), false],
  ['a database that it needs', program({ checks: [{ tcp: '5432' }] }), holder('postgres', { app: 'db' }), false],
  ['a host agent', program(checkOf(8080)), holder('agent'), false],
])('rejects a health check only if an unrelated process answered it: %s', (_, user, found, expected) => {
  const finding = { holder: found, own: 'nothing' } as const
  expect(isMistaken({ ...user, isProven: false }, user.run.checks[0]!, finding)).toBe(expected)
})

test('rejects a health check answered by another app, unless the release has been healthy before', () => {
  const user = program(checkOf(8080))
  const finding = { holder: holder('node', { app: 'api' }), own: 'nothing' } as const
  expect([true, false].map(isProven => isMistaken({ ...user, isProven }, user.run.checks[0]!, finding))).toEqual([
    false,
    true,
  ])
})

const publishing = (port: string): PortUser => container({ ports: [port] })

test.each([
  ['PORT and a published port', withPort(8080), publishing('8080:80'), 8080],
  ['overlapping ranges', publishing('80-90:80-90'), publishing('[::1]:85:80/tcp'), 85],
  ['one service port and check', program({ ...SERVICE, ...checkOf(8080) }), withPort(8080), 8080],
  ['other addresses', withPort(8080), publishing('127.0.0.2:8080:80'), undefined],
  ['other protocols', publishing('53:53/udp'), publishing('53:53'), undefined],
  ['ports that the engine picks', publishing('80-90:80'), publishing('80-90:80'), undefined],
  ['a worker that only shares the environment', withPort(8080), program({ env: { PORT: '8080' } }), undefined],
  ['checks of another host', withPort(8080, 'db.example'), withPort(8080, 'db.example'), undefined],
  [
    'services behind one proxy',
    program({ ...SERVICE, ...checkOf(8080, '/a') }),
    program({ ...SERVICE, ...checkOf(8080, '/b') }),
    undefined,
  ],
])('decides whether two apps have a port conflict: %s', (_, a, b, port) => {
  expect([sharedPort(a, b, isLocalAddress), sharedPort(b, a, isLocalAddress)]).toEqual([port, port])
})

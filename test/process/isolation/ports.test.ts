import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { formatKeyFile, generateKeyPair } from '../../../protocol/index.ts'
import { type Daemon, fleetctl, type Sandbox, sandbox } from '../../support/daemons.ts'
import { controlGroups, removeGroup } from '../../support/debian.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, type Host, NAMESPACES, type World } from '../../support/netns.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit, PATIENT, writeFiles } from '../deploy/fleet.ts'

// A root daemon runs in a network namespace, and in cgroups like those of its systemd units. The deployer key is for
// `shop` and `cart`. The operator's app `db` declares none of its ports. The tests run in order.

const [DB, SHOP, DNS] = [5432, 8080, 8600]

/** Takes each TCP and UDP port as soon as it is free, and answers with its app's name. It records its pid once it has. */
const SERVER = `
const { appendFileSync, writeFileSync } = require('node:fs')
const { FLEET_DATA, FLEET_LAYER } = process.env
const has = (protocol, port) => () => writeFileSync(FLEET_DATA + '/' + protocol + port, String(process.pid))
function tcp(port) {
  const server = require('node:net').createServer(client => client.on('error', () => {}).end(FLEET_LAYER))
  server.on('error', () => setTimeout(tcp, 50, port)).listen(port, has('tcp', port))
}
function udp(port) {
  const socket = require('node:dgram').createSocket('udp4').on('error', () => socket.close(() => setTimeout(udp, 50, port)))
  socket.bind(port, has('udp', port)).on('message', (text, from) => {
    appendFileSync(FLEET_DATA + '/datagrams', text)
    socket.send(FLEET_LAYER, from.port, from.address)
  })
}
for (const port of process.argv.slice(2).map(Number)) tcp(port), udp(port)
`
const CLIENT = `
const ask = client => new Promise(done => client.on('data', done).on('message', done).on('error', ({ code }) => done(code)))
const port = Number(process.argv[1])
const udp = require('node:dgram').createSocket('udp4')
udp.connect(port, '127.0.0.1', () => udp.send('secret'))
const clients = [...['127.0.0.1', '::1'].map(host => require('node:net').connect(port, host)), udp]
Promise.all(clients.map(ask)).then(answers => process.stdout.write([...new Set(answers.map(String))].join(), process.exit))
`
const CLIENT_ON_ONE_PORT = `
require('node:net').connect({ host: '127.0.0.1', port: process.argv[1], localPort: 20000 })
  .on('error', ({ code }) => process.stdout.write(code)).pipe(process.stdout)
`
const REFUSED = 'ECONNREFUSED'

const CGROUP2 = { name: 'a cgroup2 file system', isMet: () => controlGroups() !== undefined }

describe.skipIf(lacks(...NAMESPACES, CGROUP2))("a deployer's program and the ports of other apps", () => {
  const slice = `fleetd-test-${process.pid}.slice`
  const key = generateKeyPair()
  let world: World
  let host: Host
  let box: Sandbox
  let daemon: Daemon
  let releases = 0

  const groupOf = (unit: string): string => join(controlGroups()!, slice, unit)
  const keyFile = (): string => join(box.dir, 'ci.key')
  const deployer = (...args: string[]) => fleetctl(['--api', `unix:${daemon.socket}`, '--key', keyFile(), ...args])
  const fileOf = (app: string, name: string): string => join(daemon.dir, 'data', app, name)
  /** Returns the distinct answers to TCP over IPv4, TCP over IPv6 and UDP. */
  const answerAt = (port: number): string => host.run('timeout', '20', process.execPath, '-e', CLIENT, `${port}`)
  /** Each of these connections finds the one before in TIME_WAIT, and not the socket that listens. */
  const answerOnOnePort = () => host.run('timeout', '20', process.execPath, '-e', CLIENT_ON_ONE_PORT, `${DB}`)
  const serve = (...ports: number[]): string => `${process.execPath} server.cjs ${ports.join(' ')}`

  function release(name: string, ports: number[], run: object = {}, more: object = {}): string[] {
    const command = `while test -e "$FLEET_DATA/down"; do sleep 0.1; done; exec ${serve(...ports)}`
    const file = { name, group: 'web', source: '.', run: { command, ...run }, rollout: PATIENT, ...more }
    const directory = writeFiles(join(box.dir, name), { 'deploy.yaml': stringify(file), 'server.cjs': SERVER })
    return ['deploy', directory, '--version', `v${++releases}`]
  }

  const pidAt = (app: string, file: string): number => Number(readFileSync(fileOf(app, file), 'utf8'))
  const untilHolds = (app: string, port: number) =>
    eventually(`${app} to listen on port ${port}`, () =>
      ['tcp', 'udp'].every(protocol => host.pids().includes(pidAt(app, `${protocol}${port}`))),
    )
  const untilRecorded = (port: number) =>
    eventually(`UDP port ${port} to be recorded`, () =>
      readFileSync(join(daemon.dir, 'app-ports.json'), 'utf8').includes(`"udp","first":${port}`),
    )
  const untilStatus = (app: string, text: string) =>
    eventually(`the status of ${app} to say "${text}"`, async () => {
      const { stdout, stderr } = await daemon.ctl('status', app)
      return (stdout + stderr).replace(/\s+/g, ' ').includes(text)
    })
  function takeDown(app: string, port: number): void {
    writeFileSync(fileOf(app, 'down'), '')
    process.kill(pidAt(app, `tcp${port}`), 'SIGKILL')
  }
  function killAll(): boolean {
    for (const pid of host.pids()) spawnSync('kill', ['-KILL', `${pid}`])
    return removeGroup(groupOf(''))
  }
  const makeGroups = (): void => {
    for (const unit of ['fleetd.service', 'fleetd-programs.service']) mkdirSync(groupOf(unit), { recursive: true })
  }
  async function reboot(meanwhile?: () => void): Promise<void> {
    await eventually('all processes to end', killAll)
    host.run('nft', 'flush', 'ruleset')
    makeGroups()
    meanwhile?.()
    daemon = await daemon.restart({ flags: [] })
  }

  beforeAll(async () => {
    world = createWorld()
    host = world.host('n0')
    box = await sandbox()
    makeGroups()
    const enter = `mount -t cgroup2 none /sys/fs/cgroup; echo $$ >/sys/fs/cgroup/${slice}/fleetd.service/cgroup.procs`
    const within = [...host.within, 'sh', '-ec', `${enter}; exec "$@"`, 'sh']
    daemon = await box.start({ name: 'n0', group: 'web', init: true, within, flags: ['--dns', `127.0.0.1:${DNS}`] })
    writeFileSync(keyFile(), formatKeyFile(key), { mode: 0o600 })
    await daemon.json('policy', 'edit', '--add-deployer', key.publicKey, '--apps', 'shop,cart', '--groups', 'web')
    expectExit(await daemon.ctl(...release('db', [DB])), 0)
    await untilHolds('db', DB)
    expectExit(await deployer(...release('shop', [SHOP, DB, DNS])), 0)
    await Promise.all([DB, SHOP, DNS].map(untilRecorded))
  })
  afterAll(async () => {
    await box?.close()
    await eventually('the cgroups to be removed', killAll)
    world?.close()
  })

  test('each app is reached on its own port', () => {
    expect([answerAt(DB), answerAt(SHOP)]).toEqual(['db', 'shop'])
    rmSync(fileOf('shop', 'datagrams'))
  })

  test('it gets no connection or datagram on the port of an app that is down, and is unhealthy', async () => {
    expect(answerOnOnePort()).toBe('db')
    takeDown('db', DB)
    await untilHolds('shop', DB)
    expect([answerAt(DB), answerOnOnePort()]).toEqual([REFUSED, REFUSED])
    await untilStatus('shop', `port ${DB}, which belongs to app db`)
    expect(existsSync(fileOf('shop', 'datagrams'))).toBe(false)
    expect(answerAt(SHOP)).toBe('shop')
  })

  test('the rules come back after the firewall is flushed', async () => {
    host.run('nft', 'flush', 'ruleset')
    await eventually('the port to be refused', () => answerAt(DB) === REFUSED)
  })

  test("nor does it get the daemon's own ports while the daemon is down", async () => {
    daemon.kill('SIGKILL')
    await untilHolds('shop', DNS)
    expect([answerAt(DNS), answerAt(DB)]).toEqual([REFUSED, REFUSED])
  })

  test('after a reboot, it does not get the port of an app that starts later', async () => {
    await reboot()
    await untilHolds('shop', DB)
    expect([answerAt(DB), answerAt(SHOP)]).toEqual([REFUSED, 'shop'])
  })

  const probe = `timeout 60 ${serve(DB)}; true`
  const check = { exec: probe, timeout: '60s', interval: '1h' }
  test.each<[string, () => string[]]>([
    ['preDeploy command', () => release('shop', [SHOP], {}, { preDeploy: probe })],
    ['one-off command', () => ['run', 'shop', '--', 'sh', '-c', probe]],
    ['health check', () => release('shop', [SHOP], { checks: [check] })],
    [
      'service check',
      () => release('shop', [SHOP], { services: { shop: { port: SHOP, drain: '10ms', checks: [check] } } }),
    ],
  ])('its %s does not get the port either', async (_what, args) => {
    expectExit(await deployer(...release('shop', [SHOP])), 0)
    const running = deployer(...args())
    await untilHolds('shop', DB)
    expect(answerAt(DB)).toBe(REFUSED)
    process.kill(pidAt('shop', `tcp${DB}`))
    expectExit(await running, 0)
  })

  test('a release that takes the port is rolled back, even if its checks pass at once', async () => {
    expectExit(await deployer(...release('shop', [SHOP])), 0)
    const run = { checks: [{ tcp: `127.0.0.1:${SHOP}` }] }
    const rollout = { minHealthy: '200ms', deadline: '3s' }
    expectExit(await deployer(...release('shop', [DB, SHOP], run, { rollout })), 3)
  })

  test('a release that takes the port is rolled back, even if it declares the port', async () => {
    const run = { services: { mine: { port: DB, drain: '10ms' } }, checks: [{ tcp: `127.0.0.1:${DB}` }] }
    const result = await deployer(...release('shop', [DB], run, { rollout: { minHealthy: '1s', deadline: '8s' } }))
    expectExit(result, 3)
    expect((result.stdout + result.stderr).replace(/\s+/g, ' ')).toContain(`port ${DB}, which belongs to app db`)
    rmSync(fileOf('db', 'down'))
    await untilHolds('db', DB)
    expect(answerAt(DB)).toBe('db')
  })

  test("it cannot cut another key's app off by declaring its port, and may connect to other apps", async () => {
    const { publicKey } = generateKeyPair()
    await daemon.json('policy', 'edit', '--add-deployer', publicKey, '--apps', 'db', '--groups', 'web')
    expectExit(await daemon.ctl('restart', 'db'), 0)
    const run = { services: { mine: { port: DB, drain: '10ms' } }, checks: [{ tcp: `127.0.0.1:${DB}` }] }
    expectExit(await deployer(...release('shop', [SHOP], run)), 0)
    expect(answerAt(DB)).toBe('db')
  })

  test('apps of one key may take over a port from each other', async () => {
    expectExit(await deployer(...release('cart', [SHOP])), 0)
    takeDown('shop', SHOP)
    await untilHolds('cart', SHOP)
    expect(answerAt(SHOP)).toBe('cart')
  })

  test('a user that the key may choose gets no connection either, and the owner may run as that user', async () => {
    const grant = ['--apps', 'shop,cart', '--groups', 'web', '--users', 'www-data']
    await daemon.json('policy', 'edit', '--add-deployer', key.publicKey, ...grant)
    expectExit(await deployer(...release('cart', [SHOP, DB], { user: 'www-data' })), 0)
    expect(answerOnOnePort()).toBe('db')
    takeDown('db', DB)
    await untilHolds('cart', DB)
    expect(answerOnOnePort()).toBe(REFUSED)

    expectExit(await deployer(...release('cart', [SHOP], { user: 'www-data' })), 0)
    rmSync(fileOf('db', 'down'))
    expectExit(await daemon.ctl(...release('db', [DB], { user: 'www-data', checks: [{ tcp: `127.0.0.1:${DB}` }] })), 0)
    expect(answerAt(DB)).toBe('db')
    expect(statSync(`/proc/${pidAt('db', `tcp${DB}`)}`).uid).toBe(statSync(`/proc/${pidAt('cart', `tcp${SHOP}`)}`).uid)
  })

  test("an undeployed app's port is free", async () => {
    expectExit(await daemon.ctl('undeploy', 'db'), 0)
    expectExit(await deployer(...release('cart', [DB], { checks: [{ tcp: `127.0.0.1:${DB}` }] })), 0)
    expect(answerAt(DB)).toBe('cart')
  })

  test('after a reboot without the record of ports, it still starts in its cgroup', async () => {
    await reboot(() => rmSync(join(daemon.dir, 'app-ports.json')))
    await untilHolds('cart', DB)
    expect(readFileSync(`/proc/${pidAt('cart', `tcp${DB}`)}/cgroup`, 'utf8')).toContain('/restricted-cart/')
  })

  test('status says so if the host cannot load the rules', async () => {
    daemon = await daemon.restart({ within: host.within })
    await untilStatus('cart', 'cannot keep this app off the ports of other apps')
  })
})

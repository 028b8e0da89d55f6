import { execFileSync } from 'node:child_process'
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { join, relative } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { DAMAGES, type Damage } from '../support/damage.ts'
import { lacks } from '../support/needs.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { bodyAt, deploy, expectExit, httpCheck, untilAlive, webFleet, writeFiles } from './deploy/fleet.ts'

const WAYS = Object.entries(DAMAGES)
const SERVER = `require('node:http').createServer(({ url }, response) =>
  response.end(url === '/pid' ? String(process.pid) : process.env.TOKEN)).listen(process.env.PORT, process.env.FLEET_ADDRESS)`

/**
 * Classifies the files in a data directory by how fleetd recovers from their loss. An unclassified file fails the test,
 * so add new files here.
 */
const KINDS = {
  key: /^node\.key$/,
  /** Files that fleetd restores from their copies in spare/. */
  spared:
    /^(state\/(accepts-releases|boot|bootstrap|consent|drain|epoch|fleet|former-groups|group|invites|mark-orders(-cutoff)?|peers|pins|reboot|revocations|run-orders|tags(-extended)?|voted|voter-offers|(intent|local)\/.+)|layers\/\w+\/(slots|settings|program|data)\.json)$/,
  spare: /^spare\//,
  /** Files that fleetd rebuilds or fetches again. */
  replaceable:
    /^(format|accepts-releases|app-(ports|users)\.json|data\/\.owners\/.+|api-(key|cert)\.pem|state\/(time|roll|devices|handlers|promises|(documents|ledger)\/.+)|(db|packs|events|audit|secrets|evidence|layers\/\w+\/listings)\/[^/]+)$/,
  /** Files whose loss has no effect. */
  disposable: /^(inventory|fleetd\.(pid|start)|damaged\/.+|layers\/\w+\/(app\.log.*|restarted-for))$/,
  slot: /^layers\/\w+\/slots\//,
}
type Kind = keyof typeof KINDS

let box: Sandbox
let port: number
let peer: Daemon
let victim: Daemon

const run = async (daemon: Daemon, ...args: string[]): Promise<string> => {
  const result = await daemon.ctl(...args)
  expectExit(result, 0)
  return result.stdout
}
const stop = async (daemon: Daemon): Promise<void> => {
  daemon.kill('SIGTERM')
  await daemon.exited()
}
const filesOf = ({ dir }: Daemon): string[] =>
  readdirSync(dir, { recursive: true, withFileTypes: true })
    .filter(entry => entry.isFile())
    .map(entry => relative(dir, join(entry.parentPath, entry.name)))
const ofKind = (...kinds: Kind[]): string[] =>
  filesOf(victim).filter(file => kinds.some(kind => KINDS[kind].test(file)))
const damage = (files: readonly string[], how: Damage): void => {
  for (const file of files) how(join(victim.dir, file))
}
const until = (what: string, probe: () => Promise<boolean> | boolean, daemon = () => victim) =>
  eventually(what, probe, {
    seconds: 45,
    everyMs: 500,
    seen: () =>
      daemon()
        .log()
        .split('\n')
        .filter(line => /"(warn|error|fatal)"/.test(line) && !line.includes('"damage"'))
        .slice(-8)
        .map(line => line.slice(0, 400)),
  })
const serves = (index = 1) => until('the app to answer', async () => (await bodyAt(index, port)) === 'the-token')
const infoOf = (daemon: Daemon) => daemon.json<{ epoch: number; id: string }>('info')
const doctor = async (daemon: Daemon): Promise<string> => (await daemon.ctl('doctor')).stdout

async function deployShop(through: Daemon, ...others: string[]): Promise<void> {
  const token = join(writeFiles(join(box.dir, 'input'), { token: 'the-token' }), 'token')
  const allowed = others.flatMap(name => ['--allow-host', name])
  await run(through, 'secret', 'set', 'TOKEN', '--group', 'web', '--from-file', token, ...allowed)
  const assets = Object.fromEntries(WAYS.map((_, index) => [`asset${index}`, `content of asset ${index}`]))
  const result = await deploy(through, writeFiles(join(box.dir, 'shop'), { 'server.cjs': SERVER, ...assets }), {
    name: 'shop',
    group: 'web',
    run: {
      command: [process.execPath, 'server.cjs'],
      env: { PORT: port },
      secrets: ['TOKEN'],
      checks: [{ ...httpCheck(port), interval: '500ms' }],
    },
  })
  expectExit(result, 0)
}

describe("damage to a voter's data directory", () => {
  let events = 0
  const handled = (name: string): string[] =>
    readFileSync(join(box.dir, `${name}.events`), 'utf8')
      .trim()
      .split('\n')

  beforeAll(async () => {
    box = await sandbox()
    port = await freePort()
    const tokenFile = join(box.dir, 'api.token')
    writeFileSync(tokenFile, 'a-long-enough-token-for-the-api-0123456789', { mode: 0o600 })
    const tls = ['--api', '127.0.0.1:0', '--api-token-file', tokenFile]
    const hosts = await webFleet(box, 3, index => ({
      flags: [
        ...(index === 1 ? tls : []),
        '--event-handler',
        `user=echo $SERF_USER_EVENT >> ${box.dir}/n${index}.events`,
      ],
    }))
    peer = hosts[0]
    victim = hosts[1]!
    await deployShop(peer, 'n1', 'n2')
    await until('three voters', () => hosts.every(({ dir }) => existsSync(join(dir, 'state/ledger/web'))))
    await run(victim, 'tags', '--set', 'colour=blue')
    await run(
      victim,
      'image',
      'pin',
      (await victim.json<{ images: { digest: string }[] }>('image', 'list')).images[0]!.digest,
    )
    await run(victim, 'event', 'first')
    await run(peer, 'revoke', await retired(), '--reason', 'retired')
    await run(peer, 'node', 'consent', 'n1', '--ttl', '1h', '--reason', 'test')
    await run(peer, 'node', 'replace', 'n1', '--reason', 'to leave evidence')
    await run(peer, 'node', 'drain', 'n1', '--reason', 'maintenance')
  })
  afterAll(() => box.close())

  async function retired(): Promise<string> {
    const { token } = await peer.json<{ token: string }>('invite')
    const daemon = await box.start({ name: 'retired', group: 'web', class: 'intermittent', join: [token] })
    await untilAlive(peer, 4)
    const { id } = await infoOf(daemon)
    await stop(daemon)
    return id
  }

  /** Stops the victim, calls `harm`, restarts the victim, and waits until it has recovered its state from peers. */
  async function survives(harm: () => void): Promise<void> {
    const before = await infoOf(victim)
    await stop(victim)
    const returning = filesOf(victim).filter(file => /^(state\/(ledger|revocations|roll|voted)|secrets)/.test(file))
    rmSync(join(victim.dir, 'damaged'), { recursive: true, force: true })
    harm()
    victim = await victim.restart()
    const after = await infoOf(victim)
    expect(after.id).toBe(before.id)
    expect(after.epoch).toBeGreaterThan(before.epoch)
    await until(`${returning} to be back`, () => returning.every(file => existsSync(join(victim.dir, file))))
    // Fire an event to check that the victim does not reuse sequence numbers. An event with a reused number would never
    // be delivered.
    const event = `event-${++events}`
    await until('an event to be fired', async () => (await victim.ctl('event', event)).code === 0)
    await until('the event to be handled', () => ['n0', 'n1'].every(name => handled(name).includes(event)))
    expect(handled('n1')).toEqual([...new Set(handled('n1'))])
  }
  const votesAgain = () => until('the vote', () => victim.log().includes('restored the ledger state of group web'))

  test('the data directory contains every known kind of file and no others', async () => {
    await stop(victim)
    const files = filesOf(victim)
    victim = await victim.restart()
    expect(files.filter(file => !Object.values(KINDS).some(kind => kind.test(file)))).toEqual([])
    const expected =
      'state/tags state/pins state/drain state/consent state/revocations state/documents state/ledger state/voted state/handlers state/time api-key packs events secrets evidence audit db'
    expect(expected.split(' ').filter(start => !files.some(file => file.startsWith(start)))).toEqual([])
  })

  test.each(WAYS)('restores local state when every recoverable file is %s', async (_, how) => {
    const pid = await bodyAt(1, port, '/pid')
    const pins = readFileSync(join(victim.dir, 'state/pins'))
    let spared: string[] = []
    await survives(() => {
      spared = ofKind('spared')
      damage(ofKind('spared', 'replaceable', 'disposable'), how)
    })
    await serves()
    await votesAgain()
    expect(await bodyAt(1, port, '/pid')).toBe(pid)
    expect(readFileSync(join(victim.dir, 'state/pins'))).toEqual(pins)
    const members = await run(victim, 'members')
    expect(members).toMatch(/n1.*drained/)
    expect(await run(victim, '--format', 'json', 'members')).toContain('blue')
    for (const file of spared) expect(victim.log()).toMatch(new RegExp(`${file} was \\w+: the file was restored`))
    expect(await doctor(victim)).toMatch(/restored\s+from\s+its\s+spare/)
  })

  test.each(WAYS)('starts when both the state files and their backup copies are %s', async (_, how) => {
    // Keep `accepts-releases`. Without it, fleetd assumes a data directory from 0.1 and refuses releases.
    await survives(() =>
      damage(
        ofKind('spared', 'spare', 'replaceable').filter(file => !file.endsWith('fleet') && file !== 'accepts-releases'),
        how,
      ),
    )
    await votesAgain()
    for (const file of ['state/ledger/web', 'state/time', 'state/voted']) expect(victim.log()).toContain(`${file} was `)
    expect(await doctor(victim)).toContain('state/ledger/web')
    await until('the drain to be known again', async () => /n1.*drained/.test(await run(victim, 'members')))
    expect(await run(peer, '--format', 'json', 'ledger', 'show', 'web')).toContain('"drain"')

    // Undrain the host so that it can reinstall the layer; a drained host starts no app.
    await run(peer, 'node', 'undrain', 'n1')
    await serves()
    await until('the app that answers to be the supervised one', async () => {
      const record = JSON.parse(readFileSync(join(victim.dir, 'layers/shop/program.json'), 'utf8'))
      return String(record.process.pid) === (await bodyAt(1, port, '/pid'))
    })
    await run(peer, 'node', 'drain', 'n1', '--reason', 'maintenance')
  })

  test('reinstalls an image whose unpacked files are damaged', async () => {
    const slot = (): string =>
      join(
        victim.dir,
        'layers/shop/slots',
        JSON.parse(readFileSync(join(victim.dir, 'layers/shop/slots.json'), 'utf8')).current,
      )
    await survives(() => {
      chmodSync(slot(), 0o755)
      for (const [index, [, how]] of WAYS.entries()) {
        chmodSync(join(slot(), `asset${index}`), 0o644)
        how(join(slot(), `asset${index}`))
      }
    })
    await serves()
    await run(peer, 'node', 'undrain', 'n1')
    await victim.ctl('drift', 'n1', '--scan')
    await until('the files to be back', () =>
      WAYS.every((_, index) => readFileSync(join(slot(), `asset${index}`), 'utf8') === `content of asset ${index}`),
    )
    await serves()
  })

  test('exits with advice if the node key or fleet state is damaged, and leaves the app running', async () => {
    const { id } = await infoOf(victim)
    await stop(victim)
    const key = readFileSync(join(victim.dir, 'node.key'))
    for (const [, how] of WAYS) {
      damage(['node.key'], how)
      await expect(victim.restart()).rejects.toThrow(/node\.key .*; restore/)
      writeFileSync(join(victim.dir, 'node.key'), key)
    }
    damage(['state/fleet', 'spare/state+fleet'], DAMAGES['cut short'])
    await expect(victim.restart()).rejects.toThrow(/state\/fleet is damaged.*delete it, start fleetd and join again/)
    await serves()
    rmSync(join(victim.dir, 'state/fleet'))
    await expect(victim.restart({ init: true, join: [] })).rejects.toThrow(/state\/fleet is missing.*--join/)
    victim = await victim.restart({ join: [(await peer.json<{ token: string }>('invite')).token] })
    expect((await infoOf(victim)).id).toBe(id)
    await untilAlive(victim, 3)
  })
})

describe.skipIf(lacks('root', 'mount', 'prlimit'))('resource exhaustion', () => {
  let disk: string

  beforeAll(async () => {
    box = await sandbox()
    port = await freePort()
    disk = join(box.dir, 'n0')
    mkdirSync(disk)
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=16m,mode=700', 'tmpfs', disk])
    ;[victim] = await webFleet(box, 1)
    await deployShop(victim)
  })
  afterAll(async () => {
    execFileSync('umount', ['--lazy', disk])
    await box.close()
  })

  const fill = (): void => expect(() => writeFileSync(join(disk, 'filler'), Buffer.alloc(17 << 20))).toThrow(/ENOSPC/)
  const remount = (mode: string) => (): void => void execFileSync('mount', ['-o', `remount,${mode}`, disk])

  test.each([
    ['full', fill, () => rmSync(join(disk, 'filler'))],
    ['read-only', remount('ro'), remount('rw')],
  ])(
    'starts the app on a %s disk, and manages it without a restart once the disk is writable',
    async (state, harm, repair) => {
      await run(victim, 'shutdown')
      await victim.exited()
      await expect(bodyAt(0, port)).rejects.toThrow()
      harm()
      const starting = victim.restart()
      await serves(0)
      const pid = await bodyAt(0, port, '/pid')
      repair()
      victim = await starting
      expect(victim.log()).toMatch(new RegExp(`is ${state};.*only runs the installed programs`))
      expect(victim.log()).toContain('adopted the program')
      expect(await bodyAt(0, port, '/pid')).toBe(pid)
    },
  )

  test('still responds to fleetctl while another client leaks connections', async () => {
    const leaked: Socket[] = []
    for (let count = 0; count < 300; count++)
      await new Promise(done => leaked.push(connect(victim.socket, () => done(0)).on('error', done)))
    await run(victim, 'members')
    for (const socket of leaked) socket.destroy()
  })

  test('the daemon and its app survive file descriptor exhaustion', async () => {
    victim = await victim.restart()
    const pid = await bodyAt(0, port, '/pid')
    const limit = (soft: number) => execFileSync('prlimit', [`--pid=${victim.process.pid}`, `--nofile=${soft}:`])
    limit(3)
    expect((await victim.ctl('members')).code).not.toBe(0)
    await until('a check to fail for want of descriptors', () => victim.log().includes('EMFILE'))
    limit(1024)
    await run(victim, 'members')
    expect(await bodyAt(0, port, '/pid')).toBe(pid)
    expect(victim.log()).not.toContain('the program ended')
  })
})

import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, fleetctl, type Sandbox, sandbox } from '../../support/daemons.ts'
import { fetchFrom } from '../../support/http.ts'
import { lacks } from '../../support/needs.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'
import { appView, SOON } from '../placement/support.ts'
import {
  dataOf,
  deployScript,
  holdersOfNewest,
  listing,
  processesOf,
  RARELY,
  sh,
  snapshotsOf,
  succeeds,
  takeSnapshot,
} from './support.ts'

const SECRET_TEXT = 'the combination is 1-2-3-4-5'
const WRITE = `[ -e notes ] || echo "${SECRET_TEXT} on $FLEET_NODE_NAME" > notes`

// n0 to n2 have restic, and n3 has not. The tests follow one app, in order.
describe.skipIf(lacks('restic'))('copies of snapshots on other hosts', () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
  beforeAll(async () => {
    box = await sandbox()
    const bin = join(box.dir, 'bin')
    mkdirSync(bin)
    symlinkSync(process.execPath, join(bin, 'node'))
    for (const name of readdirSync('/usr/bin').filter(name => !['restic', 'node'].includes(name)))
      symlinkSync(join('/usr/bin', name), join(bin, name))
    hosts = await webFleet(box, 4, index => ({
      zone: index === 2 ? 'b' : 'a',
      ...(index === 3 && { within: ['env', `PATH=${bin}`] }),
    }))
  })
  afterAll(() => box.close())

  const ctl = (...args: string[]) => succeeds(hosts[0], ...args)
  const repositoryOn = async (host: number) =>
    join(hosts[host]!.dir, 'snapshots', (await listing(hosts[0], 'notes')).repositories[0]!.repository)
  const packsOn = async (host: number) =>
    (await sh('find "$1/repo/data" -type f | sort', await repositoryOn(host))).split('\n')
  const spoil = (file: string) =>
    sh('chmod u+w "$1"; printf XXXX | dd of="$1" bs=1 seek=20 conv=notrunc status=none', file)

  test('deploy says once that an app with data has no snapshots', async () => {
    const hint = /notes has data and no snapshots.*data: \{ snapshots/
    expectExit(await deployScript(box, hosts[0], 'notes', WRITE), 0)
    await expect.poll(async () => (await appView(hosts[0], 'notes')).data?.hosts, SOON).toEqual(['n1'])
    const again = () =>
      fleetctl(['--api', `unix:${hosts[0].socket}`, '--key', box.operatorKey, 'deploy', join(box.dir, 'apps/notes')], {
        XDG_CACHE_HOME: join(box.dir, 'cache'),
      })
    expect((await again()).stderr).toMatch(hint)
    expect((await again()).stderr).not.toMatch(hint)
  })

  test('a snapshot goes to a host in another zone, and status, doctor and the metrics show it', async () => {
    expectExit(await deployScript(box, hosts[0], 'notes', WRITE, { data: { ...RARELY, copies: 1 } }), 0)
    await expect.poll(() => holdersOfNewest(hosts[0], 'notes'), SOON).toEqual(['n1', 'n2'])
    await expect.poll(() => ctl('status'), SOON).toMatch(/SNAPSHOT.*\nnotes .* \d+s, 1 copy/)
    expect((await hosts[0].ctl('doctor')).stdout).toMatch(
      /ok +snapshots: 1 app; at worst, the newest snapshot is \d+s old and has 1 copy/,
    )
    const { body } = await fetchFrom(hosts[1]!.socket, '/metrics')
    expect(body).toContain('fleet_snapshot_copies{app="notes"} 1')
    expect(body).toMatch(/fleet_snapshot_age_seconds\{app="notes"\} \d/)
    expect(await ctl('data', 'list', 'notes')).toMatch(/losing the host now would lose the writes of the last \d+s/)
  })

  test('a holder has neither the data nor the key', async () => {
    const [own, held] = [await repositoryOn(1), await repositoryOn(2)]
    const key = readFileSync(join(own, 'key'))
    const everything = (await sh('find "$1" -type f', hosts[2]!.dir))
      .split('\n')
      .flatMap(file => (existsSync(file) ? readFileSync(file) : []))
    for (const secret of [SECRET_TEXT, key, key.toString('hex'), key.toString('base64')])
      expect(everything.some(bytes => bytes.includes(secret))).toBe(false)
    const read = (password: string) =>
      sh('RESTIC_PASSWORD=$2 restic --no-cache --no-lock -r "$1/repo" dump latest /apps/notes/notes', held, password)
    await expect(read(readFileSync(join(held, 'share')).toString('hex'))).rejects.toThrow(/wrong password/)
    expect(await read(key.toString('hex'))).toContain(SECRET_TEXT)
  })

  test("a damaged file is found and replaced, on a holder and on the app's host", async () => {
    await spoil((await packsOn(2))[0]!)
    rmSync((await packsOn(1))[1]!)
    await ctl('data', 'verify', 'notes')
    expect(await ctl('data', 'verify', 'notes')).toMatch(
      /^n1: all \d+ files are intact\nn2: all \d+ files are intact\n$/,
    )
    for (const name of ['n1', 'n2'])
      expect(await ctl('audit', 'list', name, '--kind', 'data')).toContain('replaced 1 damaged file')
  })

  test('a host without restic refuses snapshots with the remedy, but holds copies, exports and imports', async () => {
    const refused = await deployScript(box, hosts[0], 'plain', WRITE, { host: 'n3', data: RARELY })
    expectExit(refused, 5)
    expect(refused.stderr).toMatch(/snapshots need restic.*apt install restic/)
    expectExit(await deployScript(box, hosts[0], 'plain', WRITE, { host: 'n3' }), 0)
    const file = join(box.dir, 'plain.tar')
    await ctl('data', 'export', 'plain', file)
    writeFileSync(dataOf(hosts[3]!, 'plain', 'notes'), 'newer')
    const { keptAt } = await hosts[0].json<{ keptAt: string }>('data', 'import', 'plain', file)
    expect(readFileSync(dataOf(hosts[3]!, 'plain', 'notes'), 'utf8')).toContain(SECRET_TEXT)
    expect(readFileSync(join(keptAt, 'apps/plain/notes'), 'utf8')).toBe('newer')

    expectExit(await deployScript(box, hosts[0], 'notes', WRITE, { data: { ...RARELY, copies: 3 } }), 0)
    await expect.poll(() => holdersOfNewest(hosts[0], 'notes'), SOON).toEqual(['n0', 'n1', 'n2', 'n3'])
  })

  test('a deployer key restores its own app from the holders after the host is lost, and no other app', async () => {
    const keyFile = join(box.dir, 'deployer.key')
    const { publicKey } = JSON.parse((await fleetctl(['key', 'new', '--key', keyFile, '--format', 'json'])).stdout)
    await ctl('policy', 'edit', '--add-deployer', publicKey, '--apps', 'notes', '--groups', 'web')
    const asDeployer = (...args: string[]) =>
      fleetctl(['--api', `unix:${hosts[0].socket}`, '--key', keyFile, 'data', ...args])
    writeFileSync(dataOf(hosts[1]!, 'notes', 'notes'), 'the last version')
    await takeSnapshot(hosts[0], 'notes')
    expectExit(await asDeployer('export', 'plain', join(box.dir, 'stolen.tar')), 5)
    expect(existsSync(join(box.dir, 'stolen.tar'))).toBe(false)

    hosts[1]!.kill('SIGKILL')
    for (const pid of processesOf(hosts[1]!, 'notes')) process.kill(pid, 'SIGKILL')
    await expect.poll(async () => (await appView(hosts[0], 'notes')).hosts[0]?.reachable, SOON).toBe(false)
    expectExit(await deployScript(box, hosts[0], 'notes', WRITE, { host: 'n2', data: RARELY }, '--allow-data-loss'), 0)
    // The new host's own first snapshot is newer, but of an empty app.
    await expect
      .poll(
        async () =>
          (await listing(hosts[0], 'notes')).repositories.filter(({ snapshots }) => snapshots.length > 0).length,
        SOON,
      )
      .toBe(2)
    expectExit(await asDeployer('restore', 'notes'), 0)
    expect(readFileSync(dataOf(hosts[2]!, 'notes', 'notes'), 'utf8')).toBe('the last version')

    expectExit(await deployScript(box, hosts[0], 'other', WRITE, { host: 'n0', data: RARELY }), 0)
    const id = await takeSnapshot(hosts[0], 'other')
    for (const args of [
      ['restore', 'notes', '--from', 'web/other'],
      ['delete', 'other', id, '--allow-data-loss'],
      ['delete', 'other', '--all', '--allow-data-loss'],
    ])
      expectExit(await asDeployer(...args), 5)
    expect((await snapshotsOf(hosts[0], 'other')).map(each => each.id)).toContain(id)
  })
})

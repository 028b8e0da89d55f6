// Kills a daemon or fills a disk at each step of a snapshot and a restore of PostgreSQL under load.
import { execFileSync, spawn } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, aroundEach, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, FLEETCTL, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks, MOUNTS, type Need } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit, untilAlive, webFleet } from '../deploy/fleet.ts'
import { appView, SOON } from '../placement/support.ts'
import { PGBENCH, type PostgresApp, postgresApp, writesIn } from './postgres-app.ts'
import {
  dataOf,
  fillDisk,
  holdersOfNewest,
  listing,
  processesOf,
  RARELY,
  sh,
  snapshotsOf,
  succeeds,
  takeSnapshot,
} from './support.ts'
import { missingFrom } from './write-client.ts'

const NEEDS: readonly Need[] = ['restic', PGBENCH, ...MOUNTS]
const DISK_MIB = 1_000
const placement = { hosts: ['n1'] }

const SNAPSHOT_STEPS = ['copying the data', 'copying the rest, with the app paused', 'storing the snapshot']
const RESTORE_STEPS = [
  'unpacking the snapshot',
  'copying the data',
  'stopping the app',
  'storing the snapshot',
  'putting the data in place',
  'starting the app',
]

describe.skipIf(lacks(...NEEDS))('faults during snapshots and restores', () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
  let db: PostgresApp
  const diskOf = (host: number) => join(box.dir, `n${host}`)
  const inData = (file: string) => dataOf(hosts[1]!, 'app', file)
  const ctl = (...args: string[]) => succeeds(hosts[0], ...args)

  beforeAll(async () => {
    box = await sandbox()
    for (const host of [1, 2]) {
      mkdirSync(diskOf(host))
      execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_MIB}m,mode=700`, 'tmpfs', diskOf(host)])
    }
    hosts = await webFleet(box, 3, () => ({ flags: ['--min-free', '20MiB'] }))
    db = await postgresApp(box, hosts, 'app')
    expectExit(await db.deploy({ placement, data: RARELY }), 0)
    await db.fill()
    // Many files make each step last long enough to be hit.
    await sh('cd "$1"; mkdir many; cd many; seq 4000 | xargs touch', inData(''))
  })
  aroundEach(run => db.underLoad(run))
  afterEach(() => {
    for (const host of [1, 2]) rmSync(join(diskOf(host), 'filler'), { force: true })
  })
  afterAll(async () => {
    for (const host of hosts) host.kill('SIGKILL')
    for (const pid of processesOf(hosts[1]!, 'app')) process.kill(pid, 'SIGKILL')
    for (const host of [1, 2]) execFileSync('umount', ['--lazy', diskOf(host)])
    await box.close()
  })

  let version = 0
  /** Changes the data, and returns a description of it. */
  async function write(): Promise<string> {
    await sh('cd "$1"; echo $2 > version; head -c 6M /dev/urandom > blob', inData(''), `${++version}`)
    return content()
  }
  const content = (data = inData('')) => sh('cd "$1"; cat version; cksum < blob; ls many | wc -l', data)
  async function snapshot(id: string): Promise<{ content: string; writes: string[] }> {
    const [tar, data] = [join(box.dir, 'export.tar'), join(box.dir, 'export')]
    await sh('rm -rf "$1" "$2"; mkdir "$2"', tar, data)
    await ctl('data', 'export', 'app', tar, '--snapshot', id)
    await sh('tar -xf "$1" -C "$2"', tar, data)
    return { content: await content(data), writes: await writesIn(data) }
  }

  /** Waits until the database takes writes. */
  const runs = () => expect.poll(() => db.acknowledged.length, SOON).toBeGreaterThan(db.acknowledged.length + 3)

  /** Starts a command, and calls `strike` as soon as fleetctl shows the step. Resolves to its exit code and output. */
  async function at(
    step: string,
    args: string[],
    strike: (fleetctl: number) => void,
  ): Promise<{ code: number | null; output: string }> {
    const command = [
      process.execPath,
      FLEETCTL,
      '--api',
      `unix:${hosts[1]!.socket}`,
      '--key',
      box.operatorKey,
      'data',
      ...args,
    ]
    // fleetctl shows each step only on a terminal.
    const child = spawn('script', [
      '--quiet',
      '--return',
      '--command',
      `stty cols 200; echo $$; exec ${command.join(' ')}`,
      '/dev/null',
    ])
    let [output, hasStruck] = ['', false]
    child.stdout.on('data', text => {
      output += text
      if (hasStruck || !output.includes(`app: ${step}`)) return
      hasStruck = true
      strike(Number.parseInt(output, 10))
    })
    const code = await new Promise<number | null>(done => child.once('close', done))
    expect(hasStruck, output).toBe(true)
    return { code, output }
  }

  async function restart(host: number): Promise<void> {
    await hosts[host]!.exited()
    hosts[host] = await hosts[host]!.restart()
    await untilAlive(hosts[0], 3)
  }

  const fill = (host: number) => fillDisk(diskOf(host))

  async function snapshotsWork(): Promise<void> {
    const [written, acknowledged] = [await write(), [...db.acknowledged]]
    const { content, writes } = await snapshot(await takeSnapshot(hosts[0], 'app'))
    expect([content, missingFrom(writes, acknowledged)]).toEqual([written, []])
    expect(missingFrom(await db.writesOn(1), acknowledged)).toEqual([])
    await expect.poll(() => holdersOfNewest(hosts[0], 'app'), { ...SOON, timeout: 90_000 }).toEqual(['n0', 'n1', 'n2'])
    expect(await ctl('data', 'verify', 'app')).not.toContain('damaged')
  }

  /** The restore has finished or gone back, and in either case the newer data is still to be had. */
  async function isRestoredOrNot(old: string, newer: string): Promise<void> {
    await expect.poll(async () => (await listing(hosts[0], 'app')).activities, SOON).toEqual([])
    await expect.poll(async () => (await appView(hosts[0], 'app')).healthy, SOON).toBe(1)
    await runs()
    const [now, acknowledged] = [await content(), db.acknowledged.splice(0)]
    expect([old, newer]).toContain(now)
    const saved = (await snapshotsOf(hosts[0], 'app')).findLast(({ reason }) => reason === 'restore')
    const before = now === old ? await snapshot(saved!.id) : undefined
    expect(before?.content ?? now).toBe(newer)
    expect(missingFrom([...(before?.writes ?? []), ...(await db.writesOn(1))], acknowledged)).toEqual([])
    expect(existsSync(join(hosts[1]!.dir, 'data/.work/app/journal.json'))).toBe(false)
  }

  test.each(SNAPSHOT_STEPS)('a snapshot: the daemon is killed while %s', async step => {
    const written = await write()
    await at(step, ['snapshot', 'app'], () => hosts[1]!.kill('SIGKILL'))
    await runs()
    await restart(1)
    expect(await content()).toBe(written)
    await snapshotsWork()
  })

  test('a snapshot: a daemon that hangs in the pause does not keep the app paused', async () => {
    expectExit(await db.deploy({ placement, data: { snapshots: { every: '1h', maxPause: '2s' } } }), 0)
    const postmaster = Number.parseInt(readFileSync(inData('pg/postmaster.pid'), 'utf8'), 10)
    const isPaused = () => /\) T /.test(readFileSync(`/proc/${postmaster}/stat`, 'utf8'))
    const taken = hosts[0].ctl('data', 'snapshot', 'app')
    await eventually('the pause', isPaused, { everyMs: 1 })
    hosts[1]!.kill('SIGSTOP')
    await runs()
    hosts[1]!.kill('SIGCONT')
    expect((await taken).stderr).toMatch(/raise data.snapshots.maxPause|did not pause within/)
    await snapshotsWork()
  })

  test.each([1, 2])('a snapshot: n%i is killed while it is copied', async host => {
    await write()
    await at('copying it to other hosts', ['snapshot', 'app'], () => hosts[host]!.kill('SIGKILL'))
    await restart(host)
    await expect.poll(() => holdersOfNewest(hosts[0], 'app'), SOON).toEqual(['n0', 'n1', 'n2'])
    await snapshotsWork()
  })

  test.each(SNAPSHOT_STEPS)('a snapshot: the disk fills up while %s', async step => {
    const [written, postmaster, began] = [await write(), await db.postmaster(1), new Date().toISOString()]
    const { code, output } = await at(step, ['snapshot', 'app'], () => fill(1))
    if (code !== 0) expect(output).toMatch(/free some space|no space left|disk is full/i)
    rmSync(join(diskOf(1), 'filler'))
    await runs()
    expect(await content()).toBe(written)
    // PostgreSQL exits by itself if it cannot write its log.
    if ((await db.postmaster(1)) !== postmaster)
      expect(await ctl('logs', 'app', '--since', began)).toContain('No space left on device')
    await snapshotsWork()
  })

  test('a snapshot stops at the reserve, so the app can still write', async () => {
    const interruptions = db.interruptions()
    await sh('head -c 200M /dev/urandom > "$1"', inData('large'))
    fillDisk(diskOf(1), 150)
    const failed = await hosts[0].ctl('data', 'snapshot', 'app')
    expect(failed.stderr).toMatch(
      /cannot take a snapshot of app: the disk of n1 is down to the space that --min-free reserves/,
    )
    await sh('head -c 100M /dev/zero >> "$1"; rm "$1" "$2"', inData('large'), join(diskOf(1), 'filler'))
    expect(db.interruptions()).toBe(interruptions)
    await snapshotsWork()
  })

  test("a holder's disk is full, and it catches up afterwards", async () => {
    fill(2)
    await write()
    const { stdout, stderr } = await hosts[0].ctl('data', 'snapshot', 'app')
    expect(stdout).toMatch(/copied to n0\n/)
    expect(stderr).toMatch(/n2 did not take a copy/)
    rmSync(join(diskOf(2), 'filler'))
    await expect.poll(() => holdersOfNewest(hosts[0], 'app'), SOON).toEqual(['n0', 'n1', 'n2'])
  })

  async function twoVersions(): Promise<[id: string, old: string, newer: string]> {
    const old = await write()
    return [await takeSnapshot(hosts[0], 'app'), old, await write()]
  }

  test.each(RESTORE_STEPS)('a restore: the daemon is killed while %s', async step => {
    const [id, old, newer] = await twoVersions()
    await at(step, ['restore', 'app', id], () => hosts[1]!.kill('SIGKILL'))
    await restart(1)
    await isRestoredOrNot(old, newer)
  })

  test.each(RESTORE_STEPS)('a restore: the disk fills up while %s', async step => {
    const [id, old, newer] = await twoVersions()
    await at(step, ['restore', 'app', id], () => {
      fill(1)
      setTimeout(() => rmSync(join(diskOf(1), 'filler'), { force: true }), 3_000)
    })
    await eventually('room', () => !existsSync(join(diskOf(1), 'filler')))
    await isRestoredOrNot(old, newer)
  })

  test('a restore goes on when fleetctl is killed', async () => {
    const [id, old, newer] = await twoVersions()
    await at('unpacking the snapshot', ['restore', 'app', id], fleetctl => process.kill(fleetctl, 'SIGKILL'))
    await expect.poll(() => content().catch(String), SOON).toBe(old)
    await isRestoredOrNot(old, newer)
  })

  test('a restore that lacks room, or whose snapshot is damaged everywhere, fails before the app stops', async () => {
    const [id, , newer] = await twoVersions()
    const postmaster = await db.postmaster(1)
    fillDisk(diskOf(1), 40)
    expect((await hosts[0].ctl('data', 'restore', 'app', id)).stderr).toMatch(
      /it needs \d+ MiB, and the disk of n1 has/,
    )
    rmSync(join(diskOf(1), 'filler'))

    const newest = await sh('cd "$1"; ls -t snapshots/*/repo/data/*/* | sed -n 1,2p', diskOf(1))
    for (const { dir } of hosts)
      await sh('cd "$1"; for pack in $2; do printf X | dd of=$pack conv=notrunc status=none; done', dir, newest)
    expect(await hosts[0].ctl('data', 'restore', 'app', id)).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/snapshot \w+ is damaged: .*choose another/),
    })
    expect([await content(), await db.postmaster(1)]).toEqual([newer, postmaster])
    expectExit(await hosts[0].ctl('data', 'verify', 'app'), 1)

    // Later snapshots do not build on the lost files.
    expect((await snapshot(await takeSnapshot(hosts[0], 'app'))).content).toBe(newer)
    expect(await ctl('data', 'list', 'app')).toContain('are lost, so some may not restore')
  })
})

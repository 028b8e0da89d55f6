// Kills a daemon or fills a disk at each step of a snapshot and a restore.
import { execFileSync, spawn } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, FLEETCTL, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks, MOUNTS } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit, untilAlive, webFleet } from '../deploy/fleet.ts'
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

const DISK_MIB = 400
/** Many files make each step last long enough to be hit. `tick` shows that the app runs. */
const APP = `
if [ ! -e version ]; then mkdir many; (cd many; seq 4000 | xargs touch); echo 0 > version; fi
echo $$ > pid || :
while :; do date +%N > tick || :; sleep 0.02; done &`

const SNAPSHOT_STEPS = ['copying the data', 'copying the rest, with the app paused', 'storing the snapshot']
const RESTORE_STEPS = [
  'unpacking the snapshot',
  'copying the data',
  'stopping the app',
  'storing the snapshot',
  'putting the data in place',
  'starting the app',
]

describe.skipIf(lacks('restic', ...MOUNTS))('faults during snapshots and restores', { timeout: 180_000 }, () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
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
    expectExit(await deployScript(box, hosts[0], 'app', APP, { data: RARELY }), 0)
    await runs()
  }, 120_000)
  afterEach(() => {
    for (const host of [1, 2]) rmSync(join(diskOf(host), 'filler'), { force: true })
  })
  afterAll(async () => {
    for (const host of hosts) host.kill('SIGKILL')
    for (const pid of processesOf(hosts[1]!, 'app')) process.kill(pid, 'SIGKILL')
    for (const host of [1, 2]) execFileSync('umount', ['--lazy', diskOf(host)])
    await box.close()
  })

  const program = () => readFileSync(inData('pid'), 'utf8')

  let version = 0
  /** Changes the data, and returns a description of it. */
  async function write(): Promise<string> {
    await sh('cd "$1"; echo $2 > version; head -c 6M /dev/urandom > blob', inData(''), `${++version}`)
    return content()
  }
  const content = () => sh('cd "$1"; cat version; cksum < blob; ls many | wc -l', inData(''))
  const contentOf = async (id: string): Promise<string> => {
    const tar = join(box.dir, `${Math.random()}.tar`)
    await ctl('data', 'export', 'app', tar, '--snapshot', id)
    return sh('tar -xOf "$1" ./version; tar -xOf "$1" ./blob | cksum; tar -tf "$1" | grep -c many/.; rm "$1"', tar)
  }

  async function runs(): Promise<void> {
    const tick = () => readFileSync(inData('tick'), 'utf8')
    const seen = new Set<string>()
    await eventually('the app to run', () => seen.add(tick()).size > 3, { seconds: 60 })
  }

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

  function fill(host: number): void {
    expect(() => writeFileSync(join(diskOf(host), 'filler'), Buffer.alloc(DISK_MIB << 20))).toThrow(/ENOSPC/)
  }

  async function snapshotsWork(): Promise<void> {
    const written = await write()
    expect(await contentOf(await takeSnapshot(hosts[0], 'app'))).toBe(written)
    await expect.poll(() => holdersOfNewest(hosts[0], 'app'), { ...SOON, timeout: 90_000 }).toEqual(['n0', 'n1', 'n2'])
    expect(await ctl('data', 'verify', 'app')).not.toContain('damaged')
  }

  /** The restore has finished or gone back, and in either case the newer data is still to be had. */
  async function isRestoredOrNot(old: string, newer: string): Promise<void> {
    await expect.poll(async () => (await listing(hosts[0], 'app')).activities, SOON).toEqual([])
    await expect.poll(async () => (await appView(hosts[0], 'app')).healthy, SOON).toBe(1)
    await runs()
    const now = await content()
    expect([old, newer]).toContain(now)
    if (now === old) expect(await contentOf((await snapshotsOf(hosts[0], 'app')).at(-1)!.id)).toBe(newer)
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
    expectExit(
      await deployScript(box, hosts[0], 'app', APP, { data: { snapshots: { every: '1h', maxPause: '2s' } } }),
      0,
    )
    const isPaused = () =>
      processesOf(hosts[1]!, 'app').some(pid => /\) T /.test(readFileSync(`/proc/${pid}/stat`, 'utf8')))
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
    const [written, pid] = [await write(), program()]
    const { code, output } = await at(step, ['snapshot', 'app'], () => fill(1))
    if (code !== 0) expect(output).toMatch(/free some space|no space left|disk is full/i)
    rmSync(join(diskOf(1), 'filler'))
    await runs()
    expect([await content(), program()]).toEqual([written, pid])
    await snapshotsWork()
  })

  test('a snapshot stops at the reserve, so the app can still write', async () => {
    await sh('head -c 200M /dev/urandom > "$1"', inData('large'))
    const failed = await hosts[0].ctl('data', 'snapshot', 'app')
    expect(failed.stderr).toMatch(
      /cannot take a snapshot of app: the disk of n1 is down to the space that --min-free reserves/,
    )
    await sh('head -c 100M /dev/zero >> "$1"; rm "$1"', inData('large'))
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
    const pid = program()
    await sh('fallocate -l $(( $(df --output=avail -k "$1" | tail -n 1) - 22 * 1024 ))K "$1/filler"', diskOf(1))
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
    expect([await content(), program()]).toEqual([newer, pid])
    expectExit(await hosts[0].ctl('data', 'verify', 'app'), 1)

    // Later snapshots do not build on the lost files.
    expect(await contentOf(await takeSnapshot(hosts[0], 'app'))).toBe(newer)
    expect(await ctl('data', 'list', 'app')).toContain('are lost, so some may not restore')
  })
})

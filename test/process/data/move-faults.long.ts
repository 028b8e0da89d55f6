// Kills either daemon, or fills either disk, at each step of a move of PostgreSQL under load.
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks, MOUNTS } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit, untilAlive, webFleet } from '../deploy/fleet.ts'
import { appView, SOON } from '../placement/support.ts'
import { PGBENCH, type PostgresApp, postgresApp } from './postgres-app.ts'
import { dataOf, fillDisk, processesOf, sh, succeeds } from './support.ts'

const DISK_MIB = 400

describe.skipIf(lacks(PGBENCH, ...MOUNTS))('faults during a move', () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
  let app: PostgresApp
  /** The app goes back and forth between n1 and n2. */
  let from = 1
  const diskOf = (host: number) => join(box.dir, `n${host}`)
  const content = (host: number) => sh('cd "$1"; cksum < blob; ls many | wc -l', dataOf(hosts[host]!, 'app'))

  beforeAll(async () => {
    box = await sandbox()
    for (const host of [1, 2]) {
      mkdirSync(diskOf(host))
      execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_MIB}m,mode=700`, 'tmpfs', diskOf(host)])
    }
    hosts = await webFleet(box, 3, () => ({ flags: ['--min-free', '20MiB', '--upload-limit', '50MiB'] }))
    app = await postgresApp(box, hosts, 'app')
    expectExit(await app.deploy({ placement: { replicas: 1, hosts: ['n1'] } }), 0)
    await app.fill()
    await sh('cd "$1"; mkdir many; cd many; seq 1000 | xargs touch', dataOf(hosts[1]!, 'app'))
    await eventually('the data to be known', async () => (await appView(hosts[0], 'app')).data)
  })
  afterEach(() => {
    for (const host of [1, 2])
      for (const path of ['filler', 'data/.aside']) rmSync(join(diskOf(host), path), { recursive: true, force: true })
  })
  afterAll(async () => {
    for (const host of hosts) host.kill('SIGKILL')
    for (const pid of hosts.flatMap(host => processesOf(host, 'app'))) process.kill(pid, 'SIGKILL')
    for (const host of [1, 2]) execFileSync('umount', ['--lazy', diskOf(host)])
    await box.close()
  })

  /** The file that appears at each step. */
  const STEPS = {
    'the first pass': () => dataOf(hosts[3 - from]!, '.moves/app/files/apps/app/blob'),
    'the last pass': () => join(diskOf(from), 'layers/app/data-hold.json'),
    'the commit': () => dataOf(hosts[3 - from]!, '.moves/app/complete.json'),
    'the start on the new host': () => dataOf(hosts[3 - from]!, 'app/blob'),
  }

  /** Starts a move, calls `strike` at a step, and checks that the app then runs on one host with all its data. */
  async function moveWith(step: keyof typeof STEPS, strike: () => Promise<void>): Promise<'done' | 'rolled-back'> {
    rmSync(dataOf(hosts[3 - from]!, '.moves'), { recursive: true, force: true })
    await sh('head -c 10M /dev/urandom > "$1"', dataOf(hosts[from]!, 'app', 'blob'))
    const before = await content(from)
    const phase = await app.underLoad(async () => {
      const started = succeeds(hosts[0], 'move', 'app', '--to', `n${3 - from}`, '--detach')
      for (const until = Date.now() + 60_000; !existsSync(STEPS[step]()); await sleep(1))
        expect(Date.now(), `never reached ${step}`).toBeLessThan(until)
      await strike()
      await started
      const ended = async () => (await appView(hosts[0], 'app')).rollout?.phase ?? 'done'
      await expect.poll(ended, { ...SOON, timeout: 120_000 }).toMatch(/^(done|rolled-back)$/)
      return (await ended()) as 'done' | 'rolled-back'
    })
    if (phase === 'done') from = 3 - from
    await app.isWholeOn(from)
    expect(await content(from)).toBe(before)
    const installed = async () => (await appView(hosts[0], 'app')).hosts.map(({ name }) => name)
    await expect.poll(installed, SOON).toEqual([`n${from}`])
    await expect
      .poll(() => [1, 2].some(host => existsSync(join(diskOf(host), 'layers/app/data-hold.json'))), SOON)
      .toBe(false)
    return phase
  }

  for (const side of ['old', 'new'])
    describe(`on the ${side} host`, () => {
      const victim = () => (side === 'old' ? from : 3 - from)
      const steps = Object.keys(STEPS) as (keyof typeof STEPS)[]

      test.each(steps)('the move finishes if the daemon is killed in %s', async step => {
        const phase = await moveWith(step, async () => {
          hosts[victim()]!.kill('SIGKILL')
          await hosts[victim()]!.exited()
          hosts[victim()] = await hosts[victim()]!.restart()
          await untilAlive(hosts[0], 3)
        })
        expect(phase).toBe('done')
      })

      test.each(steps)('nothing is lost if the disk fills in %s', async step => {
        await moveWith(step, async () => {
          const filler = fillDisk(diskOf(victim()))
          await sleep(3_000)
          rmSync(filler)
        })
      })
    })

  test('the app runs again on the old host while the new one stays frozen', async () => {
    await moveWith('the last pass', async () => {
      hosts[3 - from]!.kill('SIGSTOP')
      await expect.poll(app.serving, SOON).toEqual([])
      await expect.poll(app.serving, SOON).toEqual([from])
      hosts[3 - from]!.kill('SIGCONT')
    })
  })

  test('a move that lacks room fails before the app stops, and so does a leave', async () => {
    fillDisk(diskOf(3 - from), 30)
    const before = await app.postmaster(from)
    const result = await hosts[0].ctl('move', 'app', '--to', `n${3 - from}`)
    expectExit(result, 3)
    expect(result.stderr).toMatch(/cannot move its data: n\d: it needs \d+ MiB/)
    rmSync(join(diskOf(3 - from), 'filler'))
    expectExit(await app.deploy({ placement: { replicas: 1, hosts: ['n1', 'n2'] } }), 0)
    fillDisk(diskOf(3 - from), 30)
    const left = await hosts[from]!.ctl('leave')
    expect([left.code === 0, left.stderr]).toEqual([
      false,
      expect.stringMatching(/cannot move app to another host: .*it needs/),
    ])
    expect(await app.postmaster(from)).toBe(before)
    await untilAlive(hosts[0], 3)
    const kept = await hosts[from]!.ctl('leave', '--keep-data')
    expect([kept.code, kept.stderr]).toEqual([0, expect.stringContaining('the data of app has not moved')])
  })
})

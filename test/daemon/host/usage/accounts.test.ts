import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { AppAccount } from '../../../../daemon/host/usage/app-account.ts'
import { findCgroup } from '../../../../daemon/host/usage/cgroup.ts'
import { cpuSecondsBetween } from '../../../../daemon/host/usage/process-accounts.ts'
import { encode, LIMITS, USAGE_HISTORY } from '../../../../protocol/index.ts'
import { writeFiles } from '../../../process/deploy/fleet.ts'

const MINUTE_MS = 60_000

describe('the processor time of a family', () => {
  /** Each row is a pid, its parent, its own ticks and those of its ended children. */
  const family = (...rows: number[][]) =>
    new Map(
      rows.map(([pid, parent, ownTicks, childTicks = 0, start = 1]) => [
        pid,
        { pid, parent, ownTicks, childTicks, startTime: `${start}` },
      ]),
    )
  const before = family([10, 1, 100], [11, 10, 200], [12, 11, 300])

  test.each([
    ['processes that go on', 0.6, family([10, 1, 110], [11, 10, 220], [12, 11, 330])],
    ['a new child', 0.5, family([10, 1, 100], [11, 10, 200], [12, 11, 300], [13, 10, 50])],
    ['a child that came and went', 0.7, family([10, 1, 100, 70], [11, 10, 200], [12, 11, 300])],
    ['a child that has ended', 0.1, family([10, 1, 100], [11, 10, 200, 310])],
    ['a child and its child that have ended', 0.2, family([10, 1, 100, 520])],
    ['a child that nobody waited for', 0.05, family([10, 1, 105], [11, 10, 200])],
    ['a pid that was used again', 0.4, family([10, 1, 100], [11, 10, 200, 300], [12, 11, 40, 0, 2])],
    ['a family that is gone', 0, family()],
  ])('is counted once for %s', (_, seconds, after) => {
    expect(cpuSecondsBetween(before, after)).toBe(seconds)
  })
})

describe('a cgroup', () => {
  const ID = 'c0ffee'.repeat(10)
  const V2 = {
    'cpu.stat': 'usage_usec 2500000\nuser_usec 1\n',
    'memory.current': '900\n',
    'memory.stat': 'active_file 5\ninactive_file 600\n',
  }
  function read(name: string, membership: string, cgroups: Record<string, Record<string, string>>) {
    const root = mkdtempSync(join(tmpdir(), 'fleetd-cgroups-'))
    onTestFinished(() => rmSync(root, { recursive: true }))
    for (const [path, files] of Object.entries(cgroups)) writeFiles(join(root, path), files)
    const found = findCgroup(name, membership, root)
    return [found.cpuSeconds(), found.memoryBytes()]
  }

  test.each([
    ['app-shop', 'system.slice/fleetd-programs.service/app-shop', ''],
    ['green-app-shop', 'system.slice/fleetd-programs.service/restricted-shop/green-app-shop', ''],
    [ID, `system.slice/docker-${ID}.scope`, ''],
    [ID, `machine.slice/libpod-${ID}.scope`, '/container'],
    [ID, `user.slice/user-1000.slice/user@1000.service/user.slice/libpod-${ID}.scope`, `/${ID}`],
  ])('is read whole, without its idle file cache: %s at %s', (name, path, below) => {
    expect(read(name, `0::/${path}${below}\n`, { [path]: V2 })).toEqual([2.5, 300])
  })

  test('is read in version 1', () => {
    const path = `libpod_parent/libpod-${ID}`
    const cgroups = {
      [`cpuacct/${path}`]: { 'cpuacct.usage': '1500000000\n' },
      [`memory/${path}`]: {
        'memory.usage_in_bytes': '900\n',
        'memory.stat': 'inactive_file 1\ntotal_inactive_file 200\n',
      },
    }
    expect(read(ID, `4:memory:/${path}\n2:cpu,cpuacct:/${path}\n0::/\n`, cgroups)).toEqual([1.5, 700])
  })

  test('is found for a Docker container whose processes are hidden from the daemon', () => {
    expect(read(ID, '', { [`system.slice/docker-${ID}.scope`]: V2 })).toEqual([2.5, 300])
  })

  test('is not used if others share it, or for a controller that it lacks', () => {
    const unit = 'system.slice/fleetd.service'
    expect(read('app-shop', `0::/${unit}\n`, { [unit]: V2 })).toEqual([undefined, undefined])
    expect(read('app-shop', '0::/app-shop\n', { 'app-shop': { 'cpu.stat': 'usage_usec 0\n' } })).toEqual([0, undefined])
  })
})

describe("an app's account", () => {
  /** Uses half a core, and restarts in every tenth minute. */
  function accountAfter(minutes: number): AppAccount {
    const account = new AppAccount()
    for (let minute = 0; minute <= minutes; minute++) {
      account.add(minute * MINUTE_MS, minute && 30, 2 ** 40 + minute)
      account.record(minute * MINUTE_MS + 7, Math.floor(minute / 10), 2 ** 44)
    }
    return account
  }

  test('keeps the last hour, at whole minutes', () => {
    const { history, cpuSeconds } = accountAfter(100)
    expect([history.length, history[0]!.at, cpuSeconds]).toEqual([60, 41 * MINUTE_MS, 3000])
    expect(history.slice(-2)).toMatchObject([
      { at: 99 * MINUTE_MS, cpuCores: 0.5, restarts: 0 },
      { at: 100 * MINUTE_MS, cpuCores: 0.5, restarts: 1, memoryBytes: 2 ** 40 + 100 },
    ])
  })

  test('stays in order if the clock is set back, and forgets what is older than an hour if it jumps ahead', () => {
    const account = accountAfter(100)
    account.add(101 * MINUTE_MS, 0, 0)
    account.record(43 * MINUTE_MS, 10, null)
    expect(account.history.map(({ at }) => at / MINUTE_MS)).toEqual([41, 42, 43])
    account.add(102 * MINUTE_MS, 0, 0)
    account.record(500 * MINUTE_MS, 10, null)
    expect(account.history).toHaveLength(1)
  })

  test('has a current rate that follows the last few seconds if it is read often', () => {
    const account = accountAfter(2)
    for (let second = 1; second <= 6; second++) account.add(2 * MINUTE_MS + second * 1_000, 2, 0)
    expect(account.cpuCores).toBe(2)
  })

  test('fits one message with those of all other apps of a host', () => {
    const { history } = accountAfter(USAGE_HISTORY.points)
    const app = { history, otherFields: 'x'.repeat(1024) }
    expect(encode(Array(LIMITS.layers).fill(app)).length).toBeLessThan(LIMITS.rpcMessage)
  })
})

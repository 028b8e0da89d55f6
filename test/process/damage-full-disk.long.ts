import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { lacks, MOUNTS } from '../support/needs.ts'
import { eventually } from '../support/wait.ts'
import { deployOf, POLL, running } from './apps/support.ts'
import { expectExit, webFleet, writeFiles } from './deploy/fleet.ts'

const DISK_MIB = 32

describe.skipIf(lacks(...MOUNTS))("the only voter's disk", () => {
  let box: Sandbox
  let disk: string
  let voter: Daemon
  let peer: Daemon

  const run = async (through: Daemon, ...args: string[]): Promise<string> => {
    const result = await through.ctl(...args)
    expectExit(result, 0)
    return result.stdout
  }

  beforeAll(async () => {
    box = await sandbox()
    disk = join(box.dir, 'n0')
    mkdirSync(disk)
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_MIB}m,mode=700`, 'tmpfs', disk])
    const hosts = await webFleet(box, 2, () => ({ flags: ['--min-free', '1MiB'] }))
    voter = hosts[0]
    peer = hosts[1]!
    await run(voter, ...deployOf(box, 'shop', 'v1'))
  })
  afterAll(async () => {
    execFileSync('umount', ['--lazy', disk])
    await box.close()
  })

  test('fills up for a while, and afterwards every store works without a restart', async () => {
    const filler = join(disk, 'filler')
    const image = writeFiles(join(box.dir, 'image'), { file: 'content' })
    const value = join(writeFiles(box.dir, { value: 'hunter2' }), 'value')
    expect(() => writeFileSync(filler, Buffer.alloc(DISK_MIB << 20))).toThrow(/ENOSPC/)
    // An open file still has room in its last block, so these write more than a block.
    for (let count = 0; count < 12; count++) await run(peer, 'event', `meanwhile-${count}`, 'x'.repeat(400))
    await run(voter, 'secret', 'set', 'TOKEN', '--group', 'web', '--from-file', value, '--allow-host', 'n1')
    const pushed = writeFiles(join(box.dir, 'pushed'), { file: 'other content' })
    const attempts = await Promise.all([
      peer.ctl('node', 'drain', 'n1', '--reason', 'refused'),
      voter.ctl('image', 'build', pushed, '--name', 'files', '--version', 'v0'),
    ])
    expect(attempts.map(({ code }) => code)).not.toContain(0)
    expect(voter.log()).toContain('failed to store the voter state')
    const advice = (await peer.ctl('doctor')).stdout
    expect(advice).toContain('Free some space on that disk')
    expect(advice).not.toMatch(/restart fleetd|ledger recover/)

    rmSync(filler)
    await eventually('the voter to vote again', async () => (await peer.ctl('ledger', 'show', 'web')).code === 0)
    await run(voter, 'image', 'build', image, '--name', 'files', '--version', 'v1')
    await run(peer, ...deployOf(box, 'shop', 'v2', { secrets: ['TOKEN'] }))
    expect(running([voter, peer], 'shop')).toEqual(['v2', 'v2'])
    await expect.poll(() => run(voter, 'events'), POLL).toContain('meanwhile-11')
    await run(voter, 'audit', 'verify')

    voter = await voter.restart()
    expect(await run(voter, 'image', 'list')).toMatch(/files\W+v1/)
    expect(voter.log()).not.toContain('"event":"damage"')
  })
})

import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { AuditList } from '../../../protocol/index.ts'
import { type Daemon, sandbox } from '../../support/daemons.ts'
import { POLL } from '../apps/support.ts'
import { expectExit, writeFiles } from '../deploy/fleet.ts'
import { startGroup } from './group.ts'

vi.setConfig({ testTimeout: 600_000 })

/** Starts a group whose hosts run v1. */
async function fleet(count: number) {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const group = await startGroup(box, count)
  await group.roll('v1')
  const build = async (version: string, ...flags: string[]): Promise<void> => {
    const source = writeFiles(join(box.dir, version), { version })
    expectExit(await group.ctl('image', 'build', source, '--name', 'shop', '--version', version, ...flags), 0)
  }
  const lose = async (host: Daemon): Promise<void> => {
    host.kill('SIGKILL')
    await group.untilMember(host.name, ({ status }) => status === 'failed')
  }
  return { group, build, lose }
}

async function activatedOn(host: Daemon): Promise<string[]> {
  const { entries } = await host.json<AuditList>('audit', 'list', '--kind', 'activated')
  return [...new Set(entries.map(({ text }) => /shop:(\w+)$/.exec(text)?.[1] ?? text))]
}

test('no way back crosses an irreversible image whose rollout was aborted, except with --force', async () => {
  const { group, build } = await fleet(2)
  await build('migrated', '--irreversible')
  await group.roll('migrated', '--canary', '1', '--soak', '1h', '--detach')
  await group.untilPhase('soaking')
  expectExit(await group.ctl('rollout', 'abort'), 0)
  await group.roll('v2', '--analysis', '1h', '--detach')
  await group.untilPhase('soaking')
  const refusal = { code: 5, stderr: expect.stringMatching(/shop:migrated.*--force/) }
  expect(await group.ctl('rollout', 'undo')).toMatchObject(refusal)
  expect(await group.ctl('rollback', 'app')).toMatchObject(refusal)

  await group.breakCheck('n1')
  expect((await group.untilPhase('paused')).reason).toContain('shop:migrated')
  group.repair('n1')
  await group.untilRunning('v2', 'v2')
  expectExit(await group.ctl('rollout', 'undo', '--force'), 0)
  await group.untilRunning('v1', 'v1')
})

test('a host that was away for 17 releases installs the barrier first, even after gc --all', async () => {
  const { group, build, lose } = await fleet(3)
  const [first, second, away] = group.hosts as [Daemon, Daemon, Daemon]
  await expect
    .poll(async () => (await first.json<{ voters: [] }>('ledger', 'show', 'web')).voters, POLL)
    .toHaveLength(3)
  await lose(away)
  for (let release = 0; release <= 17; release++) {
    await build(`r${release}`, ...(release === 0 ? ['--barrier'] : []))
    await group.roll(`r${release}`, '--strategy', 'at-once', '--min-healthy', '0s', '--max-failed', '1')
    if (release === 0) continue
    if (release % 8 === 1) for (const host of [first, second]) await host.json('image', 'gc', '--all')
  }
  const back = await away.restart()
  await group.untilRunning('r17', 'r17', 'r17')
  expect(await activatedOn(back)).toEqual(['v1', 'r0', 'r17'])
})

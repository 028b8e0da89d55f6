import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import type { ImageList } from '../../../protocol/index.ts'
import { type Daemon, sandbox } from '../../support/daemons.ts'
import { getJson } from '../../support/http.ts'
import { deployOf, POLL, running } from '../apps/support.ts'
import { expectExit, IMPATIENT, untilAlive } from '../deploy/fleet.ts'

/** Starts hosts n0, n1, ... of group web, all of which may hold the group's secrets. */
async function fleet(count: number) {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const hosts = [await box.start({ name: 'n0', group: 'web', init: true })]
  const { token } = await hosts[0]!.json<{ token: string }>('invite', '--group', 'web')
  while (hosts.length < count) hosts.push(await box.start({ name: `n${hosts.length}`, join: [token] }))
  await untilAlive(hosts[0]!, count)
  return { box, hosts }
}

const stored = async (host: Daemon): Promise<string[]> =>
  (await getJson<ImageList>(host, '/v1/images')).images
    .flatMap(({ version, held, chunks }) => (held === chunks ? [version] : []))
    .sort()

async function kill(host: Daemon): Promise<void> {
  host.kill('SIGKILL')
  await host.exited()
}

test('after a failed release, gc --all removes it and keeps the release that rollback needs', async () => {
  const { box, hosts } = await fleet(1)
  let host = hosts[0]!
  for (const version of ['v1', 'v2']) expectExit(await host.ctl(...deployOf(box, 'shop', version)), 0)
  expectExit(await host.ctl(...deployOf(box, 'shop', 'v3', { check: 'false', rollout: IMPATIENT })), 3)
  await host.json('image', 'gc', '--all')
  expect(await stored(host)).toEqual(['v1', 'v2'])

  await kill(host)
  host = await host.restart()
  await host.json('image', 'gc', '--all')
  expect(await host.ctl('image', 'rm', 'shop:v1')).toMatchObject({ code: 5, stderr: expect.stringMatching(/rollback/) })
  expectExit(await host.ctl('rollback', 'shop'), 0)
  expect(running([host], 'shop')).toEqual(['v1'])
})

test('the only replica fails over with its secret, although the idle hosts have run gc --all', async () => {
  const { box, hosts } = await fleet(3)
  const first = hosts[0]!
  await expect
    .poll(async () => (await first.json<{ voters: [] }>('ledger', 'show', 'web')).voters, POLL)
    .toHaveLength(3)
  writeFileSync(join(box.dir, 'token'), 'correct horse')
  await first.json('secret', 'set', 'TOKEN', '--group', 'web', '--from-file', join(box.dir, 'token'))
  const script = 'test "$TOKEN" = "correct horse" && exec sleep 3600'
  const placement = { replicas: 1, failover: '1s' }
  expectExit(await first.ctl(...deployOf(box, 'shop', 'v1', { script, placement, secrets: ['TOKEN'] }), '--no-copy'), 0)
  const idle = hosts.filter(host => running([host], 'shop').length === 0)
  const afterGc = async (host: Daemon) => host.json('image', 'gc', '--all').then(() => stored(host))
  const copies = async () => (await Promise.all(idle.map(afterGc))).flat()
  await expect.poll(copies, { ...POLL, interval: 1_000 }).toEqual(['v1'])

  await kill(hosts.find(host => !idle.includes(host))!)
  await expect.poll(() => running(idle, 'shop'), POLL).toEqual(['v1'])
  // The remaining idle host is now the second holder.
  await expect.poll(copies, { ...POLL, interval: 1_000 }).toEqual(['v1', 'v1'])
})

import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import type { RolloutHistory } from '../../protocol/index.ts'
import { mostAtOnce } from '../support/disruptions.ts'
import { eventually } from '../support/wait.ts'
import { GROUP, type Shops, shops, ZONES } from './shops.ts'

// Tests rollout strategies and subcommands with real daemons. The slower, time-based tests are in rollouts.long.ts.

let shop: Shops
beforeAll(async () => {
  shop = await shops()
})
afterAll(() => shop?.box.close())
beforeEach(() => shop.forget())

test('updating all hosts together requires an explicit --strategy at-once', async () => {
  const { code, stderr } = await shop.start('v1', '--max-unavailable', '100%')
  expect({ code, stderr }).toMatchObject({ code: 5, stderr: expect.stringContaining('--strategy at-once') })
  expect((await shop.start('v1', '--strategy', 'at-once')).code).toBe(0)
  expect(await shop.status()).toMatchObject({ phase: 'done', ok: 4, waves: [] })
  expect(shop.disruptions()).toHaveLength(4)
})

test('--strategy waves orders hosts by the --order-by tag, waits between waves, and reports each wave', async () => {
  await shop.started('v2', '--strategy', 'waves', '--waves', '1,50%', '--soak', '1h', '--order-by', 'place')
  const soaking = await shop.reaches('soaking')
  expect(soaking.waves).toMatchObject([
    { nodes: 1, ok: 1, state: 'soaking' },
    { nodes: 1, state: 'waiting' },
    { nodes: 2, state: 'waiting' },
  ])
  await eventually('the last to explain itself', async () =>
    /wave 1 of 3 must stay healthy/.test(await shop.explain('n0')),
  )
  await shop.verb('promote')
  await eventually('the second wave to have gone', async () => (await shop.status()).waves[1]?.state === 'soaking')
  expect(await shop.explain('n2')).toMatch(/already updated in/)
  await shop.verb('promote')
  await shop.reaches('done')
  const order = shop.disruptions().map(({ name }) => name)
  expect([order.slice(0, 2), order.slice(2).sort()]).toEqual([
    ['n3', 'n2'],
    ['n0', 'n1'],
  ])
  expect(mostAtOnce(shop.disruptions())).toBe(1)
})

test('enforces --max-per-zone even when the overall budget is larger', async () => {
  await shop.started('v1', '--max-unavailable', '3', '--max-per-zone', '1')
  await shop.reaches('done')
  const list = shop.disruptions()
  expect(list).toHaveLength(4)
  for (const zone of ZONES) expect(mostAtOnce(list.filter(({ name }) => zone.includes(name)))).toBe(1)
})

test('--dry-run prints the scope, estimated duration and warnings, and submits nothing', async () => {
  const { code, stdout } = await shop.start(
    'v2',
    '--dry-run',
    '--max-unavailable',
    '2',
    '--force',
    '--soak',
    '1m',
    '--canary',
    '1',
  )
  expect(code).toBe(0)
  expect(stdout).toMatch(/4 nodes in 2 zones, 0 already up to date; at most 2 down at once \(50 %\)/)
  expect(stdout).toMatch(/about 1m 30s if nothing fails.*at most 2m/)
  expect(stdout).toMatch(/warning: all 2 hosts of zone a may be down at once/)
  expect((await shop.status()).generation).toBe(3)
})

test('a member that failed before the rollout began counts against the budget until it returns', async () => {
  const [, , , last] = shop.daemons
  last!.kill('SIGKILL')
  await eventually('it to be seen as failed', async () => {
    const { members } = await shop.first.json<{ members: { name: string; status: string }[] }>('members')
    return members.some(({ name, status }) => name === 'n3' && status === 'failed')
  })
  const { stdout } = await shop.start('v3', '--dry-run')
  expect(stdout).toMatch(/warning: 1 host is down \(n3\) .*: no host can be updated until/)
  expect(stdout).toMatch(/skip {2}n3: it is failed/)
  await shop.started('v3')
  await eventually('the others to wait for it', async () => {
    const reasons = await Promise.all(['n0', 'n1', 'n2'].map(shop.explain))
    return reasons.every(reason => /1 of the group's members unavailable/.test(reason))
  })
  expect(shop.disruptions()).toEqual([])
  await last!.restart()
  await shop.reaches('done')
  expect(
    shop
      .disruptions()
      .map(({ name }) => name)
      .sort(),
  ).toEqual(['n0', 'n1', 'n2'])
})

test('rollout history lists generations, and undo --to reverts to a chosen one', async () => {
  const history = await shop.first.json<RolloutHistory>('rollout', 'history', ...GROUP)
  expect(history.generations.map(({ generation, phase, image }) => `${generation} ${phase} ${image.version}`)).toEqual([
    '4 done shop:v3',
    '3 done shop:v1',
    '2 done shop:v2',
    '1 done shop:v1',
  ])
  const unknown = await shop.first.ctl('rollout', 'undo', '--to', '9', ...GROUP)
  expect(unknown).toMatchObject({ code: 1, stderr: expect.stringContaining('no generation 9') })
  expect((await shop.first.ctl('rollout', 'undo', '--to', '2', '--detach', ...GROUP)).code).toBe(0)
  expect(await shop.status()).toMatchObject({
    generation: 5,
    image: { version: 'shop:v2' },
    reason: 'back to generation 2',
  })
  await shop.verb('abort', '--reason', 'never mind')
  expect(await shop.status()).toMatchObject({ phase: 'aborted', reason: 'never mind' })
})

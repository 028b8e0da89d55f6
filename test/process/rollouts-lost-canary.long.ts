import { afterEach, beforeEach, expect, test } from 'vitest'
import { GROUP, type Shops, shops } from './shops.ts'

let shop: Shops
beforeEach(async () => {
  shop = await shops()
  expect((await shop.start('v1', '--strategy', 'at-once')).code).toBe(0)
})
afterEach(() => shop?.box.close())

test.each([
  ['the canary returns', () => shop.daemons[3]!.restart(), 4],
  ['an operator forces the canary to leave', () => shop.first.ctl('force-leave', 'n3'), 3],
])(
  'a rollout whose canary dies during the soak pauses, and goes on when %s',
  async (_case, remedy, ok) => {
    const flags = '--strategy canary --soak 15s --max-unavailable 3 --order-by place --progress-deadline 1s'
    const command = shop.first.ctl(
      ...['rollout', 'start', ...GROUP, '--layer', 'app', '--image', 'shop:v2'],
      ...['--min-healthy', '100ms', '--deadline', '15s', '--timeout', '4m', ...flags.split(' ')],
    )
    await shop.reaches('soaking')
    shop.daemons[3]!.kill('SIGKILL')

    const { code, stdout, stderr } = await command
    expect(code, stdout + stderr).toBe(4)
    expect(await shop.status()).toMatchObject({ phase: 'paused', ok: 1, blocked: { hosts: [{ name: 'n3' }] } })
    expect(stdout + stderr).toMatch(/n3 is down/)

    await remedy()
    expect((await shop.reaches('done')).ok).toBeGreaterThanOrEqual(ok)
  },
  360_000,
)

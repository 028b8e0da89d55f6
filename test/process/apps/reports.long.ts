import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { fetchFrom } from '../../support/http.ts'
import { expectExit, IMPATIENT, writeFiles } from '../deploy/fleet.ts'
import { deployOf, POLL, running } from './support.ts'

let box: Sandbox
let host: Daemon
beforeAll(async () => {
  box = await sandbox()
  const layers = { cache: { driver: 'process', command: ['sleep', '3600'] } }
  host = await box.start({ name: 'n0', init: true, group: 'web', layers })
})
afterAll(() => box?.close())

test('status does not mistake an earlier image with the version "purged" for an undeploy', async () => {
  const digests: string[] = []
  for (const version of ['purged', 'v2']) {
    const directory = writeFiles(join(box.dir, version), { version })
    digests.push((await host.json('image', 'build', directory, '--name', 'cache', '--version', version)).digest)
    expectExit(
      await host.ctl('rollout', 'start', '--layer', 'cache', '--image', `cache:${version}`, '--min-healthy', '100ms'),
      0,
    )
  }
  expect((await host.json('status', 'cache')).apps[0].earlier).toMatchObject([{ digest: digests[0] }])
})

test("metrics still show one app's paused rollout and its permit after another app is deployed", async () => {
  expectExit(
    await host.ctl(...deployOf(box, 'worker', 'v1', { check: 'false', rollout: { deadline: '10m' } }), '--detach'),
    0,
  )
  await expect.poll(() => running([host], 'worker'), POLL).toEqual(['v1'])
  expectExit(await host.ctl('rollout', 'pause'), 0)
  expectExit(await host.ctl(...deployOf(box, 'cart', 'v1')), 0)

  const { body } = await fetchFrom(host.socket, '/metrics')
  for (const gauge of ['paused', 'under_way', 'permits'])
    expect(body).toContain(`fleet_rollout_${gauge}{group="web"} 1`)
})

test('a failed deploy tells the operator if the release that it rolled back to is unhealthy', async () => {
  const check = '! grep -q v2 "$FLEET_DATA/starts"'
  expectExit(await host.ctl(...deployOf(box, 'shop', 'v1', { check })), 0)
  const failed = await host.ctl(...deployOf(box, 'shop', 'v2', { check: 'false', rollout: IMPATIENT }))
  expectExit(failed, 3)
  expect(failed.stderr).toContain('shop:v1 is back, but healthy on only 0 of 1 host')
})

import pLimit from 'p-limit'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { LedgerView } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { runFleetctl } from '../../support/fleetctl.ts'
import { getJson } from '../../support/http.ts'
import { deployOf, running, startsOf } from './support.ts'

let box: Sandbox
let host: Daemon
beforeAll(async () => {
  box = await sandbox()
  host = await box.start({ name: 'n0', init: true, group: 'web' })
})
afterAll(() => box?.close())

/** Runs fleetctl in-process, to avoid starting Node hundreds of times, and expects success. */
async function ctl(...args: string[]): Promise<void> {
  const line = ['--api', `unix:${host.socket}`, '--key', box.operatorKey, ...args]
  const { code, stdout, stderr } = await runFleetctl(line, { env: { HOME: box.dir } })
  expect(code, `${args.join(' ')}: ${stdout}${stderr}`).toBe(0)
}

const deploy = (app: string, version: string): Promise<void> =>
  ctl(...deployOf(box, app, version, { rollout: { minHealthy: '50ms' } }))

test('rollback finds the earlier release after 30 deploys of other apps', async () => {
  for (const version of ['v0', 'v1', 'v2']) await deploy('shop', version)
  for (let round = 1; round <= 15; round++) await Promise.all(['cart', 'worker'].map(app => deploy(app, `v${round}`)))
  await ctl('image', 'gc')
  await ctl('rollback', 'shop')
  await expect.poll(() => running([host], 'shop')).toEqual(['v1'])
  // v0 is no longer in either slot, so rollback must find it in the app's history.
  await ctl('rollback', 'shop', '--to', 'v0')
  await expect.poll(() => running([host], 'shop')).toEqual(['v0'])
})

test("can purge an undeployed app's data even after the ledger has dropped the app", async () => {
  for (let at = 0; at < 10; at++) {
    await deploy(`trial-${at}`, 'v1')
    await ctl('undeploy', `trial-${at}`)
  }
  expect((await getJson<LedgerView>(host, '/v1/ledger/web')).targets).not.toHaveProperty('trial-0')
  expect(startsOf(host, 'trial-0')).toHaveLength(1)
  await ctl('undeploy', 'trial-0', '--purge')
  expect(startsOf(host, 'trial-0')).toEqual([])
})

test('a group accepts a 257th app name once the first 256 apps are undeployed', async () => {
  const limit = pLimit(3)
  const deployAndRemove = async (app: string): Promise<void> => {
    await deploy(app, 'v1')
    await ctl('undeploy', app)
  }
  const names = Array.from({ length: 256 }, (_, at) => `preview-${at}`)
  await Promise.all(names.map(app => limit(deployAndRemove, app)))
  expect(names.flatMap(app => running([host], app))).toEqual([])

  // An app name can be reused even after the ledger has dropped that app.
  for (const app of ['preview-256', 'preview-0']) {
    await deploy(app, 'v2')
    await expect.poll(() => running([host], app)).toEqual(['v2'])
  }
}, 900_000)

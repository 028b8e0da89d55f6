import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { RolloutStatusView } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { getJson } from '../../support/http.ts'
import { expectExit, webFleet, writeFiles } from '../deploy/fleet.ts'
import { deployOf, POLL, running } from './support.ts'

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
let trace: string
beforeAll(async () => {
  box = await sandbox()
  trace = join(box.dir, 'trace')
  const arrivals = join(box.dir, 'arrivals')
  const layers = {
    os: { driver: 'exec', switch: `echo down >> ${trace}; sleep 2; echo up >> ${trace}` },
    // This layer's switch command blocks until a second host runs it too, which proves that two hosts update at once.
    tools: {
      driver: 'exec',
      wholeHost: false,
      switch: `echo >> ${arrivals}; until [ $(wc -l < ${arrivals}) -ge 2 ]; do sleep 0.1; done`,
    },
  }
  hosts = await webFleet(box, 3, () => ({ layers }))
  expectExit(await hosts[0].ctl(...deployOf(box, 'database', 'v1', { rollout: { maxUnavailable: 1 } })), 0)
})
afterAll(() => box?.close())

async function rollOut(layer: string, version: string, ...flags: string[]): Promise<void> {
  const directory = writeFiles(join(box.dir, layer), { version })
  expectExit(await hosts[0].ctl('image', 'build', directory, '--name', layer, '--version', version), 0)
  const plan = ['--group', 'web', '--layer', layer, '--image', `${layer}:${version}`, '--strategy', 'rolling', ...flags]
  expectExit(await hosts[0].ctl('rollout', 'start', ...plan, '--max-unavailable', '2', '--min-healthy', '200ms'), 0)
}

test('an OS rollout respects the disruption budgets of the apps on its hosts', async () => {
  await rollOut('os', '1')
  expect(readFileSync(trace, 'utf8')).toBe('down\nup\n'.repeat(3))
})

test("the rollout of an exec-driver layer with wholeHost: false ignores the budgets of the hosts' apps", async () => {
  await rollOut('tools', '1')
  expect(running(hosts, 'database')).toEqual(['v1', 'v1', 'v1'])
})

test('status reports the app and host that block a system rollout', async () => {
  const status = (): Promise<RolloutStatusView> => getJson(hosts[0], '/v1/rollouts/web?app=os')
  expectExit(await hosts[0].ctl('node', 'drain', 'n2', '--reason', 'new disk'), 0)
  await rollOut('os', '2', '--detach')
  expect((await status()).blocked?.message).toContain('the budget of 1 for database is used up: n2 is drained')
  expectExit(await hosts[0].ctl('node', 'undrain', 'n2'), 0)
  await expect.poll(status, POLL).toMatchObject({ phase: 'done', ok: 3 })
})

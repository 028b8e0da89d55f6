import { afterEach, beforeEach, expect, test } from 'vitest'
import type { RolloutStatusView } from '../../../protocol/index.ts'
import { type Sandbox, sandbox } from '../../support/daemons.ts'
import { getJson } from '../../support/http.ts'
import { expectExit } from '../deploy/fleet.ts'
import { startGroup } from './group.ts'

let box: Sandbox
beforeEach(async () => {
  box = await sandbox()
})
afterEach(() => box.close())

test("leaving while drained or updating frees a host's permit, and a host that rejoins catches up", async () => {
  const group = await startGroup(box, 3)
  const [first, second, third] = group.hosts
  // Query the API directly, because a permit could be released in the time that fleetctl takes to start.
  const status = () => getJson<RolloutStatusView>(first!, '/v1/rollouts/web')
  const holders = async () => (await status()).permits.map(({ name, kind }) => `${name} ${kind}`)
  const poll = { timeout: 30_000, interval: 100 }
  await group.roll('v1', '--strategy', 'at-once')

  await group.drain('n2')
  await third!.json('leave')
  await third!.exited()
  expect(await holders()).toEqual([])

  await group.ctl(...group.startArgs('v2', '--min-healthy', '3s', '--detach'))
  await expect.poll(holders, poll).toEqual(['n1 replace'])
  await second!.json('leave')
  await group.untilPhase('done')
  expect(await holders()).toEqual([])

  await third!.restart()
  await expect.poll(holders, poll).toEqual(['n2 drain'])
  expectExit(await group.ctl('node', 'undrain', 'n2'), 0)
  await group.untilMember('n2', ({ layers }) => layers[0]?.version === 'shop:v2')
})

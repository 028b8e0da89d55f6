import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { deployOf, POLL, running } from '../process/apps/support.ts'
import { expectExit } from '../process/deploy/fleet.ts'
import { FLEETD, sandbox } from '../support/daemons.ts'
import { votersBecome } from '../support/voters.ts'
import { eventually } from '../support/wait.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_2 } from './old-build.ts'

// Writing off a canary host (declaring it lost) must not mark the image as failed (invariant I12). This test uses the
// old ledger format, whose reducer would add the image to the deny list. To prevent that, the voter must end the
// rollout before the write-off.

beforeAll(() => buildRelease(V0_2), BUILD_TIMEOUT_MS)

test('a group with a 0.2 voter rolls back when the canary is written off', async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const hosts = await box.fleet(3, at => ({ group: 'web', program: at === 2 ? V0_2.fleetd : FLEETD }))
  await votersBecome(hosts[0], 3)
  expectExit(await hosts[0].ctl(...deployOf(box, 'shop', 'v1')), 0)
  const slow = deployOf(box, 'shop', 'v2', { rollout: { canary: 1, minHealthy: '1m', deadline: '2m' } })
  expectExit(await hosts[0].ctl(...slow, '--detach'), 0)
  const canary = await eventually('the canary', () => hosts.find(host => running([host], 'shop')[0] === 'v2'))
  const [here, other] = hosts.filter(host => host !== canary)
  canary.kill('SIGKILL')
  expectExit(await here.ctl('node', 'write-off', canary.name, '--reason', 'burnt'), 0)
  expect(await here.json('rollout', 'status')).toMatchObject({
    phase: 'rolled-back',
    cause: { code: 'host-failed', name: canary.name, detail: expect.stringMatching(/written off.*burnt/) },
  })
  expect(await other.json('ledger', 'show', 'web')).toMatchObject({ denied: [], permits: [] })
  expectExit(await here.ctl(...deployOf(box, 'shop', 'v2')), 0)
  await expect.poll(() => running([here, other], 'shop'), POLL).toEqual(['v2', 'v2'])
})

import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Sandbox, sandbox } from '../../support/daemons.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit } from '../deploy/fleet.ts'
import { type Group, startGroup } from './group.ts'

// Tests how doctor, status and divergence report hosts that do not run the target image. Each test depends on the state
// left by the previous test.

let box: Sandbox
let group: Group
beforeAll(async () => {
  box = await sandbox()
  group = await startGroup(box, 3)
  await group.roll('v1', '--strategy', 'at-once')
})
afterAll(() => box.close())

interface Diagnosis {
  findings: { check: string; severity: string; what: string; run: string }[]
  pending: { text: string }[]
}

async function targetsCheck(): Promise<Diagnosis> {
  const { findings, pending } = JSON.parse((await group.ctl('--format', 'json', 'doctor')).stdout) as Diagnosis
  return { findings: findings.filter(({ check }) => check === 'targets'), pending }
}

async function untilPrinted(text: string, ...args: string[]): Promise<void> {
  let seen = ''
  const isPrinted = async (): Promise<boolean> => {
    seen = (await group.ctl(...args)).stdout
    return seen.includes(text)
  }
  await eventually(`${args.join(' ')} to say "${text}"`, isPrinted, { seconds: 45, seen: () => seen })
}

test("doctor does not flag hosts outside the rollout's selector", async () => {
  await group.roll('v2', '--select', 'place=0')
  expect(await targetsCheck()).toEqual({ findings: [], pending: [] })
  expectExit(await group.ctl('divergence'), 0)
  expect((await group.ctl('status')).stdout).toMatch(/shop:v2 +1\/1 +1\/1[\s\S]*excludes 2 other hosts/)
  await group.roll('v2')
})

test("doctor warns about a canary's differing image only after the rollout is aborted", async () => {
  await group.roll('v3', '--canary', '1', '--soak', '1h', '--detach')
  await group.untilPhase('soaking')
  await untilPrinted('pending  targets: n0 does not run shop:v2', 'doctor')
  expect((await targetsCheck()).findings).toEqual([])

  expectExit(await group.ctl('rollout', 'abort'), 0)
  const { findings } = await targetsCheck()
  expect(findings).toMatchObject([{ severity: 'warning', what: expect.stringMatching(/^n0 does not .* was aborted/) }])
  expect(await group.ctl('divergence')).toMatchObject({ code: 1, stdout: expect.stringMatching(/n0 runs .*aborted/) })
  expect((await group.ctl('status')).stdout).toMatch(/app on n0: it runs shop:v3: generation \d+ was aborted/)
  expectExit(await group.ctl(...findings[0]!.run.split(' ').slice(1)), 0)
  await group.untilRunning('v2', 'v2', 'v2')
  await untilPrinted('targets: every live member runs its target', 'doctor')
})

test('rollout status reports a host that dies mid-rollout as passed over, not as failed', async () => {
  await group.roll('v3', '--canary', '1', '--soak', '1h', '--max-unavailable', '2', '--deadline', '8s', '--detach')
  await group.untilPhase('soaking')
  group.hosts[2]!.kill('SIGKILL')
  expectExit(await group.ctl('rollout', 'promote'), 0)
  const { stdout } = await group.ctl('rollout', 'status', '--watch')
  expect(stdout).toContain('n2: passed over')
  expect(stdout).toContain('done: shop:v3 on 2 of 3, 0 failed, 0 pending, 1 passed over')
})

test('reports both an outdated host and the unhealthy host that blocks its update', async () => {
  await group.breakCheck('n0')
  await group.breakCheck('n1')
  group.hosts[2] = await group.hosts[2]!.restart()
  await untilPrinted(
    'n2 does not run shop:v3, the target of layer app in group web: the host is waiting for a permit',
    'doctor',
  )
  expect((await targetsCheck()).findings).toMatchObject([
    { severity: 'problem', what: expect.stringContaining('n1 fails its checks') },
  ])
  await untilPrinted('n0 fails its checks', 'rollout', 'explain', 'n2')
  expect((await group.ctl('status')).stdout).toMatch(/app on n1: .*\bup\b/)
  group.repair('n1')
  await group.untilRunning('v3', 'v3', 'v3')
})

import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { type Daemon, FLEETCTL, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { terminate, votersBecome } from '../support/voters.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_1, V0_2 } from './old-build.ts'
import {
  appLayer,
  buildApp,
  isAlive,
  isRunning,
  membersThat,
  type Operator,
  operator,
  rolloutOf,
  serves,
  startsOn,
  writeApp,
} from './support.ts'

// Host n2 is offline while the rest of its group is upgraded and migrates the ledger format. The tests run in order.

vi.setConfig({ hookTimeout: 400_000 })

beforeAll(async () => void (await Promise.all([V0_1, V0_2].map(buildRelease))), BUILD_TIMEOUT_MS)

describe.each([V0_1, V0_2])('a group upgraded from $version', release => {
  let box: Sandbox
  let hosts: Daemon[]
  let ctl: Operator

  const restart = async (at: number, program: string): Promise<void> => {
    hosts[at] = await hosts[at]!.restart({ program })
  }
  const untilUpgraded = (count: number): Promise<unknown> =>
    membersThat(ctl, count, member => isAlive(member) && member.features?.includes('app-ledger') === true)

  beforeAll(async () => {
    box = await sandbox()
    hosts = await box.fleet(3, at => ({ group: 'web', program: release.fleetd, layers: appLayer(box, `n${at}`) }))
    ctl = operator(FLEETCTL, box, hosts[0]!)
    const old = operator(release.fleetctl, box, hosts[0]!)
    await membersThat(old, 3, member => isAlive(member) && member.layers.length === 1)
    await Promise.all(['v1', 'v2', 'v3'].map(version => buildApp(old, writeApp(box, version), version)))
    for (const version of ['v1', 'v2']) await old.json(...rolloutOf(version, '--strategy', 'at-once'))
    await votersBecome(hosts[0]!, 3)
    for (const at of [0, 1]) await restart(at, FLEETD)
    await untilUpgraded(2)
  })
  afterAll(() => box?.close())

  /** Rolls out a version one host at a time while n2 runs the old daemon, and checks that n2's app is untouched. */
  async function expectRolloutWithoutOldHost(version: string): Promise<void> {
    const starts = startsOn(box, 'n2')
    await restart(2, release.fleetd)
    await membersThat(ctl, 3, member => isAlive(member) && member.health === 'passing')
    await untilUpgraded(2)
    await ctl.json(...rolloutOf(version, '--max-unavailable', '1'))
    await membersThat(ctl, 2, serves(version))
    expect((await ctl.run('--format', 'json', 'doctor')).stdout).toMatch(/n2 is too old/)
    await membersThat(operator(release.fleetctl, box, hosts[2]!), 3, isAlive)
    expect(startsOn(box, 'n2')).toEqual(starts)
    expect(isRunning(starts.at(-1)!.pid)).toBe(true)
  }

  test('migrates the ledger format and keeps the history once the last old member has left', async () => {
    await terminate(hosts[2]!)
    await membersThat(ctl, 1, ({ status }) => status === 'failed')
    await ctl.json('force-leave', 'n2')
    expect(await votersBecome(hosts[0]!, 1)).not.toContain('n2')
    await ctl.json(...rolloutOf('v3'))
    expect(await ctl.json('ledger', 'show', 'web')).toMatchObject({ perApp: true })
    expect(await ctl.json('rollout', 'history')).toMatchObject({
      generations: ['v3', 'v2', 'v1'].map(version => ({ phase: 'done', image: { version: `shop:${version}` } })),
    })
    expect(startsOn(box, 'n1').map(({ version }) => version)).toEqual(['v1', 'v2', 'v3'])
  })

  test('an old daemon that rejoins keeps its app running, does not vote and does not stall rollouts', async () => {
    const { epoch, voters } = await ctl.json('ledger', 'show', 'web')
    await expectRolloutWithoutOldHost('v1')
    expect(await ctl.run('restart', 'app')).toMatchObject({ code: 0, stderr: expect.stringContaining('n2') })
    expect(await ctl.json('ledger', 'show', 'web')).toMatchObject({ epoch, voters })
  })

  test('a host that rejoined with an old fleetd gets the current image and becomes a voter once upgraded', async () => {
    await restart(2, FLEETD)
    await membersThat(ctl, 3, serves('v1'))
    await votersBecome(hosts[0]!, 3)
  })

  test('a downgraded voter keeps its app running and does not stall rollouts', () => expectRolloutWithoutOldHost('v3'))
})

import { afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import type { LedgerView, RolloutStatusView } from '../../protocol/index.ts'
import { type Daemon, FLEETCTL, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { disruptions, mostAtOnce } from '../support/disruptions.ts'
import { eventually } from '../support/wait.ts'
import { BUILD_TIMEOUT_MS, buildOldRelease, OLD_FLEETCTL, OLD_FLEETD } from './old-build.ts'
import { appLayer, buildApp, membersThat, operator, rolloutOf, serves, startsOn, writeApp } from './support.ts'

let box: Sandbox
beforeAll(buildOldRelease, BUILD_TIMEOUT_MS)
beforeEach(async () => {
  box = await sandbox()
})
afterEach(() => box.close())

test('an upgraded host takes part in rollouts while the other voters still run fleetd 0.1', async () => {
  const hosts = await box.fleet(3, at => ({
    program: OLD_FLEETD,
    group: 'web',
    flags: ['--tag', `place=${at}`],
    layers: appLayer(box, `n${at}`),
  }))
  const old = operator(OLD_FLEETCTL, box, hosts[0]!)
  await membersThat(old, 3, ({ status, layers }) => status === 'alive' && layers.length === 1)
  await Promise.all(['v1', 'v2', 'v3'].map(version => buildApp(old, writeApp(box, version), version)))
  await old.json(...rolloutOf('v1', '--strategy', 'at-once'))
  await eventually(
    'three voters',
    async () => (await old.json<LedgerView>('ledger', 'show', 'web')).voters.length === 3,
  )
  const disrupted = disruptions(hosts)
  disrupted.forget()
  const upgrade = async (): Promise<Daemon> => {
    hosts.push(await hosts.at(-1)!.restart({ program: FLEETD }))
    return hosts.at(-1)!
  }
  const explains = (reason: RegExp) =>
    expect.poll(async () => (await old.json('rollout', 'explain', 'n2')).reason).toMatch(reason)

  await old.json(...rolloutOf('v2', '--select', 'place=0'))
  const upgraded = await upgrade()
  await explains(/plan 2 applies only to the hosts that it lists/)
  await old.json(...rolloutOf('v3', '--select', 'place=0', '--analysis', '1h', '--detach'))
  await old.json('rollout', 'abort')
  await explains(/generation 3 was aborted/)
  expect(startsOn(box, 'n2')).toMatchObject([{ version: 'v1' }])

  // n3 joins after the rollout has started, so no plan lists it. Two of the three voters still run fleetd 0.1.
  await operator(FLEETCTL, box, upgraded).json(...rolloutOf('v1', '--analysis', '1h', '--detach'))
  const { token } = await old.json<{ token: string }>('invite')
  hosts.push(await box.start({ name: 'n3', group: 'web', join: [token], layers: appLayer(box, 'n3') }))
  await membersThat(old, 1, member => member.name === 'n3' && serves('v2')(member))
  await eventually('the soak', async () => (await old.json<RolloutStatusView>('rollout', 'status')).phase === 'soaking')
  await old.json('rollout', 'promote')
  await membersThat(old, 4, serves('v1'))
  await old.json('rollout', 'undo')
  await membersThat(old, 4, serves('v2'))
  expect(startsOn(box, 'n3').map(({ version }) => version)).toEqual(['v2', 'v1', 'v2'])
  expect(mostAtOnce(disrupted.list())).toBe(1)
})

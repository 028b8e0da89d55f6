import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import type { RolloutHistory } from '../../protocol/index.ts'
import { deployOf, POLL, running } from '../process/apps/support.ts'
import { expectExit, untilAlive } from '../process/deploy/fleet.ts'
import { type Daemon, FLEETCTL, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { getJson } from '../support/http.ts'
import { votersBecome } from '../support/voters.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_3 } from './old-build.ts'
import { operator } from './support.ts'

// Three voters start on fleetd 0.3. `office` runs the current version, and is no voter. The tests run in order.

vi.setConfig({ hookTimeout: BUILD_TIMEOUT_MS })

let box: Sandbox
let voters: Daemon[]
let office: Daemon
let current = 'v2'

beforeAll(async () => {
  box = await sandbox()
  await buildRelease(V0_3)
  voters = await box.fleet(3, () => ({ group: 'web', program: V0_3.fleetd }))
  const { token } = await voters[0]!.json<{ token: string }>('invite')
  office = await box.start({ name: 'office', group: 'office', join: [token] })
  await untilAlive(office, 4)
  for (const version of ['v1', 'v2']) expectExit(await voters[0]!.ctl(...deployOf(box, 'shop', version)), 0)
  await votersBecome(office, voters)
})
afterAll(() => box?.close())

const abortsProposedBy = (daemon: Daemon): number => daemon.log().split('"action":"abort"').length - 1

/** Starts a rollout that an order cannot undo, and rolls it back. Returns the number of separate abort writes. */
async function supersede(fleetctl: string, daemon: Daemon): Promise<number> {
  const again = [
    '--group',
    'web',
    '--layer',
    'shop',
    '--image',
    `shop:${current}`,
    '--min-healthy',
    '200ms',
    '--analysis',
    '1h',
    '--detach',
  ]
  expectExit(await voters[0]!.ctl('rollout', 'start', ...again), 0)
  const [before, aborts] = [current, abortsProposedBy(daemon)]
  current = before === 'v1' ? 'v2' : 'v1'
  expectExit(await operator(fleetctl, box, daemon).run('rollback', 'shop', '--min-healthy', '200ms'), 0)
  const { generations } = await getJson<RolloutHistory>(daemon, '/v1/rollouts/web/history')
  expect(generations.slice(0, 2)).toMatchObject([
    { image: { version: `shop:${current}` }, phase: 'done' },
    { image: { version: `shop:${before}` }, phase: 'aborted' },
  ])
  await expect.poll(() => running(voters, 'shop'), POLL).toEqual([current, current, current])
  return abortsProposedBy(daemon) - aborts
}

test('fleetctl sends the abort separately to a daemon on 0.3', async () => {
  expect(await supersede(FLEETCTL, voters[0]!)).toBe(1)
})

test('fleetctl 0.3 supersedes a rollout through a current daemon', async () => {
  expect(await supersede(V0_3.fleetctl, office)).toBe(1)
})

test('a daemon makes two writes if the voter that proposes for it runs 0.3', async () => {
  expect(await supersede(FLEETCTL, office)).toBe(1)
})

test('voters on 0.3 accept the abort and the plan as one write', async () => {
  voters[1] = await voters[1]!.restart({ program: FLEETD })
  await untilAlive(voters[1], 4)
  await votersBecome(voters[1], voters)
  expect(await supersede(FLEETCTL, voters[1])).toBe(0)
})

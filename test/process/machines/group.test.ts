import { readFileSync } from 'node:fs'
import { describe, test, vi } from 'vitest'
import { FULL } from '../../support/full.ts'
import { lacks, MOUNTS } from '../../support/needs.ts'
import { expectExit } from '../deploy/fleet.ts'
import { machineFleet } from './pretend.ts'

vi.setConfig({ testTimeout: 400_000 })

describe.skipIf(lacks(...MOUNTS)).concurrent('a group of machines', () => {
  const fleets = [
    ['systemd-boot', 5],
    ['exec', 2],
  ] as const
  test.for(FULL ? fleets : fleets.slice(0, 1))(
    'the first system rollout respects its selector and the disruption budget (%s)',
    async ([kind, count], { expect }) => {
      const fleet = await machineFleet(kind, count)
      const { machines, rollOut, ops } = fleet
      try {
        expectExit(await rollOut('v1', undefined, '--select', 'host=m1'), 0)
        for (const { name } of machines.filter(({ name }) => name !== 'm1'))
          await expect
            .poll(async () => (await ops.ctl('rollout', 'explain', name)).stdout, { timeout: 60_000 })
            .toContain('does not select this node')
        expect(machines.map(({ boots }) => boots.length)).toEqual([1, 2, 1, 1, 1].slice(0, count))

        // The app's disruption budget (two of five hosts, or one of two) also limits the system rollout.
        const budget = count > 2 ? 2 : 1
        expectExit(await fleet.start('v1', '--deadline', '90s', '--max-unavailable', `${Math.min(3, count - 1)}`), 0)
        expect(machines.map(({ boots }) => boots)).toEqual(Array(count).fill(['installed', 'v1']))
        for (const { daemon } of kind === 'exec' ? [] : machines) {
          expect(readFileSync(`${daemon.dir}/data/shop/hooks`, 'utf8')).toMatch(/drain\nundrain\n$/)
          expect(daemon.log()).toMatch(/"shutdown-undrain".*"disrupt-end"/s)
        }
        expect(fleet.mostDown).toBeLessThanOrEqual(budget)
      } finally {
        await fleet.close()
      }
    },
  )
})

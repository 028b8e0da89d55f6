import { describe, test, vi } from 'vitest'
import { FULL } from '../../support/full.ts'
import { lacks, MOUNTS } from '../../support/needs.ts'
import { kernelOf, OTHER_ARCHITECTURE, rootOf, SLOT_BYTES } from '../../support/pretend-disk.ts'
import { POLL } from '../apps/support.ts'
import { expectExit } from '../deploy/fleet.ts'
import { type Kind, type MachineFleet, machineFleet } from './pretend.ts'

vi.setConfig({ testTimeout: 400_000 })

async function withMachine(kind: Kind, run: (fleet: MachineFleet) => Promise<void>): Promise<void> {
  const fleet = await machineFleet(kind, 1)
  try {
    await run(fleet)
  } finally {
    await fleet.close()
  }
}

/** A short run tries each scenario on its first kind of machine, which differs from one scenario to the next. */
const onKinds = (kinds: Kind[]) => test.for(FULL ? kinds : kinds.slice(0, 1))

// These tests mostly wait for deadlines, so they run side by side.
describe.skipIf(lacks(...MOUNTS, 'ip')).concurrent('bad system images', () => {
  onKinds(['systemd-boot', 'exec'])(
    'a host boots a bad image only once, then returns to the previous OS (%s)',
    (kind, { expect }) =>
      withMachine(kind, async ({ machines: [machine], rollOut, status, ops }) => {
        const fails = async (...[name, fault, reason]: [string, Parameters<typeof rollOut>[1], string]) => {
          const [good] = machine.boots.splice(0).slice(-1)
          const result = await rollOut(name, fault)
          expectExit(result, 3)
          expect(result.stdout + result.stderr).toContain(reason)
          expect(await status()).toMatchObject({ phase: 'rolled-back', permits: [] })
          expect(machine.boots).toEqual([name, good])
        }
        await fails('first', 'unhealthy', 'check system')
        expect(machine.boots.at(-1)).toBe('installed')
        await fails('panic', 'panic', 'the boot loader fell back')
        expectExit(await rollOut('good'), 0)
        await fails('offline', 'no-network', 'the host reconnected once it was back on the old system')
        await fails('breaking', 'breaks-app', 'shop was healthy before the system update, but is not now')
        await expect
          .poll(async () => (await ops.ctl('evidence', 'list')).stdout, POLL)
          .toMatch(/(?=.*os:panic)(?=.*os:breaking)/s)
      }),
  )

  onKinds(['exec', 'systemd-boot', 'commands'])(
    'reports and repairs a host that falls back to the old system after a successful rollout (%s)',
    (kind, { expect }) =>
      withMachine(kind, async ({ machines: [machine], rollOut, until, ops }) => {
        expectExit(await rollOut('good'), 0)
        // Drain the host so that the automatic repair cannot get a permit before the test observes the fallback.
        expectExit(await ops.ctl('node', 'drain', 'm0', '--reason', 'test'), 0)
        await machine.reset('a')
        await expect.poll(async () => (await ops.ctl('doctor')).stdout, POLL).toMatch(/m0.*os:good|os:good.*m0/s)
        expect(machine.daemon.log()).toContain('the host fell back from os:good to the installed system')
        expect((await ops.ctl('divergence')).stdout).toContain('m0 runs the installed system')
        expect(machine.boots).toEqual(['installed', 'good', 'installed'])
        await ops.ctl('node', 'undrain', 'm0')
        await expect
          .poll(() => machine.boots.length === 4 && !machine.isDown && machine.daemon.log(), POLL)
          .toContain('"permit-returned"')
        expect(machine.boots.at(-1)).toBe('good')

        expectExit(await ops.ctl('rollout', 'undo', '--group', 'web', '--app', 'os'), 0)
        await until({ phase: 'rolled-back', permits: [] })
        await machine.reset()
        expect(machine.boots.slice(4)).toEqual(['installed', 'installed'])
        await expect.poll(async () => (await ops.ctl('status', 'os')).stdout, POLL).toMatch(/^os +web +- +1\/1 /m)
      }),
  )

  onKinds(['commands', 'systemd-boot'])(
    'denies an image that panics, but not one that the boot loader never tried (%s)',
    (kind, { expect }) =>
      withMachine(kind, async ({ machines: [machine], rollOut, start }) => {
        machine.skipsBootLoader = true
        const skipped = await rollOut('good')
        expectExit(skipped, 3)
        expect(skipped.stdout + skipped.stderr).toContain("this host's boot loader never tried the new system")
        machine.skipsBootLoader = false
        expectExit(await start('good', '--deadline', '90s'), 0)
        expect(machine.boots).toEqual(['installed', 'installed', 'good'])

        expectExit(await rollOut('panic', 'panic'), 3)
        expect((await start('panic')).stderr).toContain('os:panic failed in group web before')
        expect(machine.boots.slice(3)).toEqual(['panic', 'good'])
      }),
  )

  test.runIf(FULL)(
    'gives up on an OS that panics twice, even if the driver script cannot tell which image booted',
    ({ expect }) =>
      withMachine('script', async ({ machines: [machine], rollOut, status }) => {
        expectExit(await rollOut('panic', 'panic'), 3)
        expect((await status()).reason).toContain('its boot loader probably fell back')
        expect(machine.boots).toEqual(['installed', 'panic', 'installed', 'panic', 'installed'])
        expectExit(await rollOut('good'), 0)
      }),
  )

  test.runIf(FULL)(
    "a host stays in the fleet when a rollout's reboot sends SIGTERM, despite leave_on_terminate",
    ({ expect }) =>
      withMachine('serf', async ({ machines: [machine], rollOut }) => {
        const before = machine.daemon
        expectExit(await rollOut('good'), 0)
        expect(before.log()).toContain('"msg":"stopping"')
        expect(before.log()).not.toContain('leaving the fleet')
        expect(machine.boots).toEqual(['installed', 'good'])
      }),
  )

  test.runIf(FULL)('rejects an unbootable image without draining the host', ({ expect }) =>
    withMachine('systemd-boot', async ({ machines: [machine], build, start, status }) => {
      const images = {
        'has room for': { 'root.img': rootOf({ name: 'large' }, 2 * SLOT_BYTES) },
        [`the image's kernel is for ${OTHER_ARCHITECTURE}`]: { vmlinuz: kernelOf('foreign', OTHER_ARCHITECTURE) },
        'the image has no kernel': { vmlinuz: null },
      }
      for (const [index, [reason, parts]] of Object.entries(images).entries()) {
        await build(`v${index}`, undefined, parts)
        expectExit(await start(`v${index}`), 3)
        expect((await status()).reason).toContain(reason)
      }
      expect(machine.boots).toEqual(['installed'])
      expect(machine.daemon.log()).not.toContain('layer os: going out of service')
    }),
  )
})

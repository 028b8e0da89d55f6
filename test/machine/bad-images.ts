import { afterAll, beforeAll, expect, test } from 'vitest'
import { eventually } from '../support/wait.ts'
import { type MachineWithApp, machineWithApp } from './rollouts.ts'
import { FAULTS } from './variants.ts'

interface BadImage {
  readonly fault: keyof typeof FAULTS
  /** Text that the rollout's failure reason must contain. */
  readonly reason: string
  /** Text that must appear in the systemd journal saved as evidence of the failure. */
  readonly journal: string
}

/**
 * Defines a rollback test for each image. Two test files share the images, so that each file runs in under 30 minutes.
 */
export function testBadImages(images: readonly BadImage[]): void {
  let machine: MachineWithApp
  beforeAll(async () => {
    machine = await machineWithApp()
  })
  afterAll(() => machine?.lab.close())

  test.for(images)(
    'boots an image with fault $fault once, then falls back to the previous system',
    async ({ fault, reason, journal }) => {
      const { lab, vm, start, publish, ends, runs, identity } = machine
      const [before, boots] = [await identity(), vm.boots()]
      const image = await publish(fault.toLowerCase(), FAULTS[fault])
      await start(image, '--deadline', '60s')
      const status = await ends('rolled-back')
      console.log(status.reason)
      expect(status.reason).toContain(reason)
      expect(vm.boots()).toEqual([...boots, 'root-b', 'root-a'])
      await runs(null)
      expect(await identity()).toEqual(before)

      const list = () => lab.ops.json<{ evidence: { digest: string; version: string }[] }>('evidence', 'list')
      const { digest } = await eventually(
        'the evidence',
        async () => (await list()).evidence.find(({ version }) => version === image),
        { seconds: 120, everyMs: 2_000 },
      )
      expect((await lab.ops.ctl('evidence', 'get', digest)).stdout).toContain(journal)
    },
  )

  test('a machine updates to a good OS image after rolling back faulty ones', async () => {
    const { start, publish, ends, runs } = machine
    await start(await publish('good'))
    await ends('done')
    await runs('good')
  })
}

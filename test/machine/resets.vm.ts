import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { eventually } from '../support/wait.ts'
import { type MachineWithApp, machineWithApp } from './rollouts.ts'

/** The offset of the root-b partition in the disk image, as laid out by examples/machine/common.sh. */
const ROOT_B_OFFSET_BYTES = 1281 * 2 ** 20

let machine: MachineWithApp
let image: string

beforeAll(async () => {
  machine = await machineWithApp()
  image = await machine.publish('1')
})
afterAll(() => machine?.lab.close())

/** Resets the machine when its console shows `text`, and waits until fleetd has started again. */
async function resetAt(text: string): Promise<void> {
  const { vm } = machine
  await vm.prints(text, { after: vm.console().length, seconds: 900 })
  await reset()
}

async function reset(): Promise<void> {
  const { vm } = machine
  await vm.reset()
  await vm.prints(/Command line:.*fleetd ready/s, { after: vm.console().length })
}

test('a machine that is reset while writing a new OS image boots the old OS', async () => {
  const { vm, start, runs } = machine
  await start(image, '--min-healthy', '2m')
  // Watch the disk image from the host, because polling in the guest would use most of its emulated CPU.
  const disk = await open(join(vm.dir, 'disk.img'))
  const hasSuperblock = async () =>
    (await disk.read(Buffer.alloc(2048), 0, 2048, ROOT_B_OFFSET_BYTES)).buffer.some(Boolean)
  await eventually('the write to begin', hasSuperblock, { seconds: 900, everyMs: 100 }).finally(() => disk.close())
  expect(vm.console()).not.toContain('layer os: running the ready hook')
  await reset()
  expect(vm.boots()).toEqual(['root-a', 'root-a'])
  await runs(null)
})

test('a machine boots the new OS if it is reset after a trial boot of that OS was scheduled', async () => {
  await resetAt('command reboot')
  expect(machine.vm.boots().slice(2)).toEqual(['root-b'])
  await machine.runs('1')
})

test("a reset during a new system's first boot restores the old system and fails the rollout", async () => {
  const { vm, ends, runs } = machine
  await reset()
  expect((await ends('rolled-back')).reason).toContain('the machine was reset during the trial')
  expect(vm.boots().slice(3)).toEqual(['root-a'])
  await runs(null)
})

test('a machine boots the new system again if it is reset after the update was committed', async () => {
  const { vm, start, ends, runs } = machine
  // The same image can be rolled out again, because the failure in the previous test did not deny-list the image.
  await start(image)
  await resetAt('releasing permit')
  await ends('done')
  await reset()
  expect(vm.boots().slice(4)).toEqual(['root-b', 'root-b', 'root-b'])
  await runs('1')
})

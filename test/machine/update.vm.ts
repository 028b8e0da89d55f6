import { statSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { GROUP } from './lab.ts'
import { type MachineWithApp, machineWithApp } from './rollouts.ts'
import { installedSystem, libsslVersions, updatedSystem } from './systems.ts'

let machine: MachineWithApp
let before: Awaited<ReturnType<MachineWithApp['identity']>>

beforeAll(async () => {
  await updatedSystem()
  machine = await machineWithApp()
  before = await machine.identity()
})
afterAll(() => machine?.lab.close())

const libssl = () => machine.vm.run(`dpkg-query --show --showformat='\${Version}' libssl3`)
const undo = () => machine.lab.ops.json('rollout', 'undo', '--group', GROUP, '--app', 'os')

/** Returns the total TCP bytes sent by the operator's daemon, which is the machine's only peer. */
const bytesSent = (): number =>
  [
    ...machine.lab.host.run('ss', '-tinH', 'state', 'established', 'sport = :7946').matchAll(/bytes_sent:(\d+)/g),
  ].reduce((sum, [, bytes]) => sum + Number(bytes), 0)

test('installs the first system image with one reboot', async () => {
  const { lab, vm, start, ends } = machine
  await start(await lab.publish('1', await installedSystem()))
  await ends('done')
  expect(vm.boots()).toEqual(['root-a', 'root-b'])
  expect(await vm.run('ls /efi/loader/entries /run/fleetd-committed')).not.toContain('+')
})

test('an OS update that upgrades libssl transfers at most 2 MB and takes one reboot', async () => {
  const { lab, vm, start, ends, identity } = machine
  const [sentBefore, after] = [bytesSent(), vm.console().length]
  await start(await lab.publish('2', await updatedSystem()))
  await vm.prints('running the ready hook', { after, seconds: 900 })
  const sent = bytesSent() - sentBefore
  console.log(`the upgrade sent ${sent} bytes over TCP`)
  expect(sent).toBeGreaterThan(100_000)
  expect(sent).toBeLessThanOrEqual(2_000_000)
  await ends('done')
  expect(vm.boots()).toEqual(['root-a', 'root-b', 'root-a'])
  expect(await libssl()).toBe(libsslVersions().newest)
  expect(await identity()).toEqual(before)
})

test("undoing a system rollout takes one reboot, and keeps the machine's identity and app data", async () => {
  await undo()
  await machine.ends('rolled-back')
  expect(machine.vm.boots()).toEqual(['root-a', 'root-b', 'root-a', 'root-b'])
  expect(await libssl()).toBe(libsslVersions().older)
  expect(await machine.identity()).toEqual(before)
})

test('the data partition uses at most 1.3 times the size of one image', async () => {
  const { image } = await updatedSystem()
  const imageBytes = statSync(join(image, 'root.img')).size + statSync(join(image, 'vmlinuz')).size
  const used = Number(await machine.vm.run('df --block-size=1 --output=used /var | tail -1'))
  console.log(`the data partition holds ${used} bytes, ${(used / imageBytes).toFixed(2)} times the image`)
  expect(used).toBeLessThanOrEqual(1.3 * imageBytes)
})

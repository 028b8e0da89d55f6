import { readdirSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { eventually } from '../support/wait.ts'
import { type Lab, openLab } from './lab.ts'
import { installedSystem, libsslVersions } from './systems.ts'
import { BOOT_SECONDS, type Vm } from './vm.ts'

let lab: Lab
let vm: Vm

beforeAll(async () => {
  lab = await openLab()
})
afterAll(() => lab?.close())

test('the image holds a root file system and a kernel', async () => {
  expect(readdirSync((await installedSystem()).image).sort()).toEqual(['root.img', 'vmlinuz'])
})

test('a machine boots from a read-only root and joins the fleet', async () => {
  vm = await lab.boot('m1')
  expect(vm.boots()).toEqual(['root-a'])
  expect(await vm.run('systemctl is-system-running --wait || systemctl --failed')).toBe('running')
  expect(await vm.run('findmnt -no OPTIONS /')).toMatch(/^ro,/)
  expect(await vm.run('ls /efi/loader/entries')).toBe('installed.conf')
  expect(await vm.run('/usr/share/fleetd/set-mode')).toBe('unconfined')
  expect(await vm.run(`dpkg-query --show --showformat='\${Version}' libssl3`)).toBe(libsslVersions().older)
})

test('a machine runs a deployed app', async () => {
  await lab.deployApp()
  expect(await lab.askApp(vm)).toMatch(/^\d+$/)
})

test('a machine keeps its identity, journal and app data across a reset', async () => {
  const identity = async () => ({
    node: (await lab.member('m1'))?.id,
    machine: await vm.run('cat /etc/machine-id'),
    app: await eventually('the app', () => lab.askApp(vm), { seconds: BOOT_SECONDS, everyMs: 1000 }),
  })
  const before = await identity()
  await vm.run('journalctl --sync')
  const after = vm.console().length
  await vm.reset()
  await vm.prints('fleetd ready', { after })
  await eventually('m1 to be alive', async () => (await lab.member('m1'))?.status === 'alive', {
    seconds: BOOT_SECONDS,
    everyMs: 1000,
  })
  expect(await identity()).toEqual(before)
  expect(vm.boots()).toEqual(['root-a', 'root-a'])
  expect(await vm.run('journalctl --boot -1 --unit fleetd')).toContain('fleetd ready')
})

test('a machine on a bridge gets its address by DHCP and joins', async () => {
  await vm.close()
  const bridged = await lab.boot('m2', { network: 'bridge' })
  expect(await bridged.run('hostname -I')).toMatch(/^10\.77\.0\.1\d\d\b/)
})

import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statfsSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createDriver, type Driver } from '../../../../../daemon/host/drivers/index.ts'
import { INSTALLED_SYSTEM, seededRandom } from '../../../../../protocol/index.ts'
import type { ImageFiles } from '../../../../../rollout/index.ts'
import { kernelOf, PretendDisk, rootOf } from '../../../../support/pretend-disk.ts'
import { eventually } from '../../../../support/wait.ts'
import { hostIn, image, type Lab, lab, never, node, parse, quiet } from '../support.ts'

// Tests the machine driver with systemd-boot entries on a fake disk. Most cases reproduce bugs of other OS updaters.

const kernel = vi.hoisted(() => ({ cmdline: '', boot: 0, hasCommitted: false }))
vi.mock('node:fs/promises', async original => {
  const real = await original<typeof import('node:fs/promises')>()
  const pretended: Record<string, () => string | Promise<never>> = {
    '/proc/cmdline': () => kernel.cmdline,
    '/proc/sys/kernel/random/boot_id': () => `boot-${kernel.boot}`,
    '/etc/machine-id': () => `${kernel.boot}`.padStart(32, 'f'),
    '/run/fleetd-committed': () => (kernel.hasCommitted ? '' : Promise.reject(new Error('no such file'))),
  }
  return {
    ...real,
    statfs: vi.fn(real.statfs),
    readFile: async (path, options) => pretended[path]?.() ?? real.readFile(path, options),
    async writeFile(path, ...rest) {
      if (path === '/run/fleetd-committed') kernel.hasCommitted = true
      else await real.writeFile(path, ...rest)
    },
  }
})

const NAMES = ['v1', 'v2', 'v3']
const partsOf = (digest: string): Record<string, Buffer> => {
  const name = NAMES.find(each => image(each) === digest)!
  return { 'root.img': rootOf({ name }), vmlinuz: kernelOf(name) }
}
const imageFiles: ImageFiles = {
  list: async digest =>
    Object.entries(partsOf(digest)).map(([path, head]) => ({ type: 'file', path, head, size: head.byteLength })),
  compare: async (digest, copies) =>
    copies.every(({ entry, target }) => readFileSync(target).equals(partsOf(digest)[entry.path]!)),
  async write(digest, copies, _signal, onProgress) {
    onProgress?.(0.5)
    for (const { entry, target } of copies) writeFileSync(target, partsOf(digest)[entry.path]!)
    return true
  },
}

let place: Lab
let disk: PretendDisk
let driver: Driver
let loader: 'systemd-boot' | Record<string, string>
let token = 0

/** Simulates a boot, and starts the driver unless the kernel panics. Returns the name of the booted system. */
async function boot({ panics = false, chosen = undefined as string | undefined } = {}): Promise<string> {
  const { slot, options } = disk.bootByEntries(chosen)
  Object.assign(kernel, { cmdline: options, boot: kernel.boot + 1, hasCommitted: false })
  if (!panics) await restart()
  return disk.systemIn(slot).name
}

async function restart(): Promise<void> {
  await driver?.stop({ leaveRunning: true })
  const slots = [disk.path('a'), disk.path('b')]
  const reboot = `touch ${disk.path('reboot')}`
  const config = parse({ driver: 'machine', slots, boot: loader, bootPartition: disk.esp, reboot })
  const directory = join(place.directory, 'layer')
  const init = { layer: 'os', directory, node, random: seededRandom(1), log: quiet, host: hostIn(directory) }
  driver = createDriver(config, { ...init, imageFiles })
  await driver.start()
}

const digestOf = (name: string) => (name === 'installed' ? INSTALLED_SYSTEM : image(name))
const stage = (name: string) => driver.stage({ digest: digestOf(name) }, async () => undefined, never)

async function flip(name: string, isRollback = false): Promise<void> {
  const shutdown = new AbortController()
  const options = { token: isRollback ? token : ++token, within: 60_000, isRollback }
  const flipping = driver.flip(digestOf(name), shutdown.signal, options)
  await Promise.race([flipping, eventually('the reboot', () => existsSync(disk.path('reboot')))])
  rmSync(disk.path('reboot'))
  shutdown.abort()
  await flipping.catch(() => undefined)
}

async function tryOut(name: string): Promise<void> {
  await stage(name)
  await flip(name)
  expect(await boot()).toBe(name)
}

async function install(name: string): Promise<void> {
  await tryOut(name)
  await driver.system!.trial!.commit()
  await driver.settle()
}

async function panicWith(name: string): Promise<void> {
  await stage(name)
  await flip(name)
  expect(await boot({ panics: true })).toBe(name)
  await boot()
}

beforeEach(async () => {
  place = lab()
  loader = 'systemd-boot'
  disk = new PretendDisk(join(place.directory, 'disk'))
  await boot()
})
afterEach(async () => {
  await driver.stop({ leaveRunning: true })
  await place.close()
})

test('adds fail-safe kernel arguments to a new OS, and removes them once it is the boot default', async () => {
  await tryOut('v1')
  expect(kernel.cmdline).toMatch(
    /ro quiet panic=1 systemd.mask=systemd-bless-boot.service init=\/bin\/sh -- -c ".*sleep 240;.*exec \/sbin\/init"$/,
  )
  expect(kernel.hasCommitted).toBe(false)
  await driver.system!.trial!.commit()
  expect(kernel.hasCommitted).toBe(true)
  await boot()
  expect(kernel.cmdline).toMatch(/ ro quiet$/)
})

test('after the boot loader falls back, reports the update as failed and the old image as current', async () => {
  await install('v1')
  await panicWith('v2')
  expect(driver.current().digest).toBe(image('v1'))
  expect(driver.system!.report()).toMatchObject({ token, state: 'failed', isUnproven: false })
})

test('blames the boot loader, not the image, if it never tried the new OS', async () => {
  await stage('v1')
  await flip('v1')
  expect(await boot({ chosen: 'fleetd-a' })).toBe('installed')
  const report = { token, state: 'failed', isUnproven: true, reason: expect.stringContaining('never tried') }
  expect(driver.system!.report()).toEqual(report)
  await restart()
  expect(driver.system!.report()).toEqual(report)
  expect(await boot()).toBe('installed')
})

test('does not blame the image if its boot entry has disappeared', async () => {
  await stage('v1')
  await flip('v1')
  rmSync(join(disk.entries, 'fleetd-b+1.conf'))
  expect(await boot()).toBe('installed')
  expect(driver.system!.report()).toMatchObject({ token, state: 'failed', isUnproven: true })
})

test.each([
  ['echo yes', false, 'the new system failed before fleetd started'],
  ['test $FLEET_SLOT = b && echo no', true, 'never tried'],
  ['echo perhaps', true, 'cannot tell'],
  ['exit 1', true, 'cannot tell'],
  [undefined, true, 'cannot tell'],
])('with boot commands, blames the image only if "tried" says yes: %s', async (tried, isUnproven, reason) => {
  loader = { booted: 'echo a', try: 'true', commit: 'true', back: 'true', ...(tried && { tried }) }
  await restart()
  await stage('v1')
  await flip('v1')
  await boot()
  expect(driver.system!.report()).toMatchObject({ isUnproven, reason: expect.stringContaining(reason) })
})

test('does not report a new OS image as failed because the previous update failed to boot', async () => {
  await panicWith('v1')
  await tryOut('v2')
  expect(driver.system!.report()).toEqual({ token, state: 'on-trial' })
})

test('keeps the new OS across a reboot once it has been made the boot default', async () => {
  await tryOut('v1')
  await driver.system!.trial!.commit()
  expect(await boot()).toBe('v1')
  expect(driver.system!.report()).toEqual({ token, state: 'committed' })
})

test('keeps booting the known-good system after repeated power cuts', async () => {
  await install('v1')
  await stage('v2')
  await flip('v2')
  const boots: string[] = []
  for (let cut = 0; cut < 5; cut++) boots.push(await boot({ panics: true }))
  expect(boots).toEqual(['v2', 'v1', 'v1', 'v1', 'v1'])
})

test('after a boot loader fallback, the next update overwrites the failed slot, not the running one', async () => {
  await install('v1')
  await install('v2')
  expect(await boot({ chosen: 'fleetd-b' })).toBe('v1')
  expect(driver.system!.fellBackFrom()).toBe(image('v2'))
  await panicWith('v3')
  expect(driver.current().digest).toBe(image('v1'))
})

test('refuses to overwrite the old OS while a new OS is being verified, even if the state file is lost', async () => {
  await tryOut('v1')
  await expect(stage('v2')).rejects.toThrow('the other slot holds the only known-good system')
  rmSync(join(place.directory, 'layer/machine.json'))
  await restart()
  await expect(stage('v2')).rejects.toThrow('the other slot holds the only known-good system')
  expect(disk.systemIn('a').name).toBe('installed')
})

test('refuses to write a new OS image while loader.conf sets a default boot entry', async () => {
  await install('v1')
  writeFileSync(join(disk.esp, 'loader/loader.conf'), 'timeout 0\r\ndefault  fleetd-a.conf\r\n')
  await boot({ chosen: 'fleetd-a' })
  await expect(stage('v1')).rejects.toThrow('loader.conf sets a default entry')
  writeFileSync(join(disk.esp, 'loader/loader.conf'), '#default fleetd-a.conf\n')
  await install('v1')
})

test('refuses to boot a new OS image if a default boot entry was set after the image was written', async () => {
  await stage('v1')
  writeFileSync(join(disk.esp, 'loader/loader.conf'), 'default fleetd-*\n')
  await expect(flip('v1')).rejects.toThrow('sets a default entry')
  expect(readdirSync(disk.entries).filter(file => file.includes('+'))).toEqual([])
})

test('detects a full boot partition before writing anything', async () => {
  vi.mocked(statfs).mockResolvedValueOnce({ ...statfsSync(disk.esp), bavail: 1 })
  await expect(stage('v1')).rejects.toMatchObject({ code: 'no-space' })
  expect(driver.holds()).toEqual([])
  expect(await boot()).toBe('installed')
})

test('preserves the machine id across system updates', async () => {
  const id = `systemd.machine_id=${`${kernel.boot}`.padStart(32, 'f')}`
  for (const name of NAMES) {
    await install(name)
    expect(kernel.cmdline.match(/systemd.machine_id=\w+/g)).toEqual([id])
  }
})

test('can roll back to the original OS until its partition is overwritten', async () => {
  await install('v1')
  await install('installed')
  expect(driver.current()).toMatchObject({ digest: undefined, previous: image('v1') })
  await install('v1')
  await stage('v2')
  expect(readdirSync(disk.entries).sort()).toEqual(['fleetd-b.conf', 'installed.conf.disabled'])
  await expect(stage('installed')).rejects.toMatchObject({ code: 'refused' })
})

test('writes the previous OS image again when returning to it, if its partition has been modified', async () => {
  await install('v1')
  await install('v2')
  writeFileSync(disk.path('b'), rootOf({ name: 'edited' }))
  await install('v1')
})

test('reinstalls a tainted OS on the other partition, and returns to the tainted copy on rollback', async () => {
  await install('v1')
  await driver.changeTaints(() => [{ why: 'manual', reason: 'suspect', by: '', at: 1, due: 0 }])
  await tryOut('v1')
  expect(driver.current()).toMatchObject({ slot: 'a', taints: [] })
  await flip('v1', true)
  await boot()
  expect(driver.current()).toMatchObject({ slot: 'b', taints: [{ why: 'manual' }] })
})

test('avoids a reboot loop when the boot loader ignores a rollback', async () => {
  await tryOut('v1')
  await flip('installed', true)
  writeFileSync(join(disk.entries, 'stuck.conf'), `linux /fleetd/b/vmlinuz\noptions root=${disk.path('b')}\n`)
  expect(await boot({ chosen: 'stuck' })).toBe('v1')
  await expect(flip('installed', true)).rejects.toMatchObject({ code: 'refused' })
})

test('falls back to the old OS even if its root= device path now points to the partition of the new OS', async () => {
  const link = disk.path('uuid-of-a')
  symlinkSync(disk.path('a'), link)
  writeFileSync(join(disk.entries, 'installed.conf'), `linux /vmlinuz\ndevicetree /board.dtb\noptions root=${link}\n`)
  await stage('v1')
  rmSync(link)
  symlinkSync(disk.path('b'), link)
  await flip('v1')
  expect(readFileSync(join(disk.entries, 'fleetd-b+1.conf'), 'utf8')).toContain('devicetree /board.dtb')
  expect([await boot({ panics: true }), await boot()]).toEqual(['v1', 'installed'])
})

test('repairs an empty boot entry for the running OS before overwriting the other partition', async () => {
  await install('v1')
  writeFileSync(join(disk.entries, 'fleetd-b.conf'), '')
  await stage('v2')
  expect(await boot()).toBe('v1')
})

test('boots the old system after a cancelled update', async () => {
  await stage('v1')
  await flip('v1')
  await driver.undrain(never)
  expect(await boot()).toBe('installed')
})

test('refuses to start if the machine did not boot from either of its A/B partitions', async () => {
  mkdirSync(disk.path('other'))
  kernel.cmdline = `root=${disk.path('other')}`
  await expect(restart()).rejects.toThrow('was booted from neither')
})

test('reports progress while it writes a partition', async () => {
  const onProgress = vi.fn()
  await driver.stage({ digest: image('v1') }, async () => undefined, never, onProgress)
  expect(onProgress).toHaveBeenCalledWith(0.5)
})

import { execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { describe, expect, test, vi } from 'vitest'
import { listingFileOf } from '../../../../../daemon/host/drivers/index.ts'
import type { Sharing, Unpack } from '../../../../../daemon/host/drivers/slots/slot-writer.ts'
import { createSlots } from '../../../../../daemon/host/drivers/slots/slots.ts'
import { type Digest, FleetError } from '../../../../../protocol/index.ts'
import { driftOf, unpackImage } from '../../../../../rollout/index.ts'
import {
  DAY_MS,
  editSecretly,
  type Files,
  imageLab,
  LIBRARY,
  signal,
} from '../../../../rollout/images/listing-support.ts'
import { noise } from '../../../../rollout/images/support.ts'
import { caseCount } from '../../../../sim/seeds.ts'
import { lacks } from '../../../../support/needs.ts'
import { driverOf } from '../support.ts'

const SHARING: Sharing = { except: ['var'] }
const FILE = 'lib/1/file-4'
const NOBODY = 65534
/** The files that change lie at the end of the image, so that reading ahead from them reads little. */
const release = (version: number): Files => ({ ...LIBRARY, 'var/db': 'empty', version: `${version}` })

/** A layer with real slots and images. */
async function layerLab() {
  const lab = await imageLab()
  const open = async (directory = join(lab.dir, 'layer')) => {
    const slots = createSlots(directory, () => 1)
    await slots.load()
    await slots.sweep()
    return slots
  }
  const slots = await open()
  const unpackOf =
    (image: Digest): Unpack =>
    (directory, donor) =>
      unpackImage(lab.source, image, directory, { signal, donor })
  /** Compares every byte, without the listing. */
  async function expectIntact(image: Digest, directory: string) {
    const drift = await driftOf(lab.store, image, directory, { signal, ignore: [], throttle: async () => undefined })
    expect(drift.differences).toEqual([])
    expect(fs.statSync(directory).mode & 0o7777).toBe(0o555)
  }
  async function install(files: Files, sharing: Sharing | null = SHARING, wrap = (unpack: Unpack) => unpack) {
    const image = await lab.build(files)
    const patched: boolean[] = []
    const unpack: Unpack = (directory, donor) => {
      patched.push(donor?.trash !== undefined)
      return wrap(unpackOf(image))(directory, donor)
    }
    lab.takeReadBytes()
    await slots.fill(image, unpack, signal, sharing ?? undefined)
    const hasRead = lab.takeReadBytes() > lab.store.image(image)!.manifest.size / 2
    const directory = slots.directoryOf(image)!
    await expectIntact(image, directory)
    expect(fs.readdirSync(join(directory, '..')).filter(name => name.length > 1)).toEqual([])
    await slots.use(image)
    return { image, directory, hasRead, patched }
  }
  return { ...lab, slots, open, unpackOf, expectIntact, install }
}

/** A layer whose next release goes into the slot `idle`. */
async function usedLayer() {
  const lab = await layerLab()
  const [idle, current] = [await lab.install(release(1)), await lab.install(release(2))]
  return { ...lab, idle: idle.directory, current }
}

const shell = (script: string, cwd: string) => execFileSync('sh', ['-ec', script], { cwd })

describe('a new release', () => {
  test('reads only what changed, and from the third on leaves the other files and directories untouched', async () => {
    const { install, idle, current } = await usedLayer()
    expect(current).toMatchObject({ hasRead: false, patched: [false] })
    const ctimes = () => [FILE, 'lib/1'].map(path => fs.statSync(join(idle, path)).ctimeMs)
    const before = ctimes()
    for (const version of [3, 4])
      expect(await install(release(version))).toMatchObject({ hasRead: false, patched: [true] })
    expect(ctimes()).toEqual(before)
  })

  test('that may write to its slot shares nothing, and reads only what changed once both slots are used', async () => {
    const { install } = await layerLab()
    const installs = []
    for (const version of [1, 2, 3, 4, 5]) installs.push(await install(release(version), null))
    expect(installs.map(({ hasRead }) => hasRead)).toEqual([true, true, false, false, false])
    expect(fs.statSync(join(installs[4]!.directory, FILE)).nlink).toBe(1)
  })

  test.each([SHARING, null])('does not get a file that was edited in secret (sharing: %j)', async sharing => {
    const { install } = await layerLab()
    const { directory } = await install(release(1), sharing)
    await install(release(2), sharing)
    editSecretly(join(directory, FILE))
    for (const version of [3, 4]) await install(release(version), sharing)
  })

  test('gets a new file if one byte differs in the middle of a large one', async () => {
    const { install } = await layerLab()
    for (const byte of [1, 2, 3]) await install({ large: noise(1_000_000, 1).fill(byte, 500_000, 500_001) })
  })

  test('does not get a file that was edited after it was compared', async () => {
    const { install, current, source } = await usedLayer()
    const file = join(current.directory, 'lib/0/file-0')
    const large = { ...release(3), 'lib/0/file-0': noise(5_000_000, 1) }
    const { directory } = await install(large)
    fs.rmSync(listingFileOf(directory))
    // The file's start has been compared by the time that the third window of chunks is loaded.
    const { readMany } = source
    let loads = 0
    vi.spyOn(source, 'readMany').mockImplementation((chunks, into) => {
      if (++loads === 3) shell('chmod u+w file-0; printf x 1<>file-0; chmod u-w file-0', join(directory, 'lib/0'))
      return readMany(chunks, into)
    })
    await install({ ...large, version: '4' })
    expect(fs.statSync(file).nlink).toBe(1)
  })

  test.each([
    ['the listing is missing, as after an upgrade', (slot: string) => fs.rmSync(listingFileOf(slot))],
    ['nothing was read for two days', () => void vi.setSystemTime(Date.now() + 2 * DAY_MS)],
    [
      'the layer was restored from a backup',
      (slot: string) => shell('mv layer old; cp -a old layer', join(slot, '../../..')),
    ],
  ])('compares every file once if %s', async (_, disturb) => {
    const { install, current } = await usedLayer()
    disturb(current.directory)
    expect([(await install(release(3))).hasRead, (await install(release(4))).hasRead]).toEqual([true, false])
  })

  test('is right if an earlier fleetd has changed the slots and left the listings as they were', async () => {
    const { install, current } = await usedLayer()
    const old = fs.readFileSync(listingFileOf(current.directory))
    const { directory } = await install({ ...release(3), [FILE]: noise(60_000, 99) })
    fs.writeFileSync(listingFileOf(directory), old)
    await install(release(4))
  })
})

describe('patching a slot', () => {
  test('undoes whatever was done to it, and follows no link out of it', async () => {
    const { install, idle, dir } = await usedLayer()
    const script = `chmod 1777 . lib lib/* var; mkdir -p extra/deep; touch extra/deep/x lib/1/extra
      mv lib/2 ${dir}/outside; ln -s ${dir}/outside lib/2; touch ${dir}/outside/precious
      rm -f ${FILE} lib/0/file-0; mkfifo ${FILE}; mkdir lib/0/file-0; chmod u+w var/db; echo dirty > var/db`
    shell(script, idle)
    expect((await install(release(3))).patched).toEqual([true])
    expect(fs.readdirSync(join(dir, 'outside'))).toHaveLength(5)
  })

  test.skipIf(lacks('root'))("replaces a directory or a link that is the app's", async () => {
    const { install } = await layerLab()
    const filesOf = (version: number): Files => ({ ...release(version), start: '-> lib' })
    const { directory } = await install(filesOf(1))
    await install(filesOf(2))
    for (const path of ['var', 'start']) fs.lchownSync(join(directory, path), NOBODY, NOBODY)
    expect((await install(filesOf(3))).patched).toEqual([true])
    expect(['var', 'start'].map(path => fs.lstatSync(join(directory, path)).uid)).toEqual([0, 0])
  })

  test('does not leave a file linked that the new release may write to', async () => {
    const { install } = await usedLayer()
    const { directory } = await install(release(3), { except: ['lib/1'] })
    expect([FILE, 'lib/0/file-0'].map(path => fs.statSync(join(directory, path)).nlink)).toEqual([1, 2])
  })

  test('gives way to a fresh unpack if a name in the slot is not UTF-8', async () => {
    const { install, idle } = await usedLayer()
    shell(`chmod u+w .; touch "$(printf '\\377')"`, idle)
    expect((await install(release(3))).patched).toEqual([true, false])
  })

  test('gives way to a fresh unpack if the disk fills up, and harms nothing if that fails too', async () => {
    const { install, current, expectIntact, slots } = await usedLayer()
    const failing =
      (times: number) =>
      (unpack: Unpack): Unpack =>
      async (directory, donor) => {
        const unpacked = await unpack(directory, donor)
        if (donor?.trash !== undefined || times > 1) throw new FleetError('no-space', 'the disk is full')
        return unpacked
      }
    await expect(install(release(3), SHARING, failing(2))).rejects.toThrow('the disk is full')
    expect(slots.list().map(({ role }) => role)).toEqual(['empty', 'current'])
    await expectIntact(current.image, current.directory)
    await install(release(4))
    expect((await install(release(5), SHARING, failing(1))).patched).toEqual([true, false])
  })

  test('can be cut off by a crash at any read, which leaves the current release and an empty slot', async () => {
    const { install, source, dir, current, open, expectIntact, unpackOf } = await usedLayer()
    const next = { ...release(3), 'lib/1/large': noise(5_000_000, 1), 'lib/2/file-2': 'short' }
    const crashes: string[] = []
    const { readMany } = source
    const spy = vi.spyOn(source, 'readMany').mockImplementation((chunks, into) => {
      // A copy is what kill -9 would leave.
      crashes.push(join(dir, `crash-${crashes.length}`))
      shell(`cp -a layer ${crashes.at(-1)}`, dir)
      return readMany(chunks, into)
    })
    const { image } = await install(next)
    spy.mockRestore()
    expect(crashes.length).toBeGreaterThan(2)
    for (const crash of crashes) {
      const slots = await open(crash)
      expect(fs.readdirSync(join(crash, 'slots'))).toEqual(['b'])
      await slots.fill(image, unpackOf(image), signal, SHARING)
      for (const each of [image, current.image]) await expectIntact(each, slots.directoryOf(each)!)
    }
  })

  test('turns any tree into any other, and leaves the one that runs as it is', async () => {
    const { install, expectIntact, slots } = await layerLab()
    const content = fc.constantFrom('', 'a', 'b', '-> a', '-> b', noise(150_000, 1), noise(150_000, 2))
    const rest = fc.constantFrom('', '.sh', '.key', '/x', '/x/y', `/${'é'.repeat(60)}`)
    const tree = fc
      .dictionary(fc.constantFrom('a', 'b', 'c', 'd'), fc.tuple(rest, content))
      .map((all): Files => Object.fromEntries(Object.entries(all).map(([top, [more, bytes]]) => [top + more, bytes])))
    let before = await install({})
    await fc.assert(
      fc.asyncProperty(tree, async files => {
        const last = before
        before = await install(files)
        expect(before.patched).not.toEqual([true, false])
        if (slots.directoryOf(last.image) !== undefined) await expectIntact(last.image, last.directory)
      }),
      { numRuns: caseCount(100), endOnFailure: true },
    )
  })
})

test.each([
  [{ driver: 'process', command: 'true' }, true],
  [{ driver: 'exec', switch: 'true', prepare: 'test "$(stat -c %a version)" = 644 && touch made' }, false],
])('the driver %j seals its slot, and keeps a listing unless it may have changed files', async (config, isListed) => {
  const { dir, build, unpackOf } = await layerLab()
  const driver = driverOf(join(dir, 'app'), config)
  await driver.start()
  const digest = await build({ version: '1' })
  await driver.stage({ digest }, (directory, _signal, donor) => unpackOf(digest)(directory, donor), signal)
  await driver.stop({ leaveRunning: false })
  const slot = join(dir, 'app/slots/a')
  for (const name of fs.readdirSync(slot)) expect(fs.statSync(join(slot, name)).mode & 0o777).toBe(0o444)
  expect(fs.existsSync(listingFileOf(slot))).toBe(isListed)
})

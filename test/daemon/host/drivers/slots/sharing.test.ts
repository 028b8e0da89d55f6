import { existsSync, linkSync, readdirSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Sharing } from '../../../../../daemon/host/drivers/slots/slot-writer.ts'
import { createSlots, type Slots } from '../../../../../daemon/host/drivers/slots/slots.ts'
import { FleetError, millis } from '../../../../../protocol/index.ts'
import type { Donor } from '../../../../../rollout/index.ts'
import { image, type Lab, lab, never } from '../support.ts'

const SHARING = { except: [] }
let place: Lab
let slots: Slots
/** Records how each unpack call obtained its files: `write`, `link` or `move`. */
let calls: string[]
beforeEach(async () => {
  place = lab()
  calls = []
  slots = createSlots(place.directory, () => 1)
  await slots.load()
})
afterEach(() => place.close())

const fileOf = (slot: string): string => join(place.directory, 'slots', slot, 'file')
const taint = () => slots.changeTaints(() => [{ why: 'hotfix', reason: '', by: '', at: millis(0), due: millis(0) }])

async function install(name: string, sharing?: Sharing, meanwhile?: (donor: Donor) => Promise<void>): Promise<void> {
  const unpack = async (directory: string, donor?: Donor): Promise<void> => {
    calls.push(donor?.how ?? 'write')
    if (donor?.how === 'link') linkSync(join(donor.directory, 'file'), join(directory, 'file'))
    else writeFileSync(join(directory, 'file'), 'same')
    if (donor !== undefined) await meanwhile?.(donor)
  }
  await slots.fill(image(name), unpack, never, sharing)
  await slots.use(image(name))
}

test('with file sharing off, reuses files only by moving them out of the slot that is being replaced', async () => {
  for (const name of ['v1', 'v2']) await install(name)
  await install('v3', undefined, async ({ directory }) => expect(existsSync(join(directory, 'file'))).toBe(true))
  expect(calls).toEqual(['write', 'write', 'move'])
  expect(readdirSync(join(place.directory, 'slots'))).toEqual(['a', 'b'])
})

test("retries unpacking without reusing an old image's files if the disk runs out of space", async () => {
  for (const name of ['v1', 'v2']) await install(name)
  await install('v3', undefined, () => Promise.reject(new FleetError('no-space', 'full')))
  expect(calls.slice(2)).toEqual(['move', 'write'])
  expect(slots.current().digest).toBe(image('v3'))
})

test('does not reuse files from another slot if that slot is tainted or the image is being reinstalled', async () => {
  for (const name of ['v1', 'v2']) await install(name)
  await taint()
  await install('v2')
  await install('v3')
  await taint()
  await install('v4', SHARING)
  expect(calls.slice(2)).toEqual(['write', 'write', 'write'])
})

test('unpacks an image again without hard links if the slot it links to is tainted during unpacking', async () => {
  await install('v1', SHARING)
  await install('v2', SHARING, taint)
  expect(calls).toEqual(['write', 'link', 'write'])
  expect(statSync(fileOf('b')).nlink).toBe(1)
})

test('repairs an unpacked image that was modified through a hard link', async () => {
  for (const name of ['v1', 'v2']) await install(name, SHARING)
  const repair = (unpack: (directory: string) => Promise<void>) => slots.repair(image('v1'), unpack, never)
  const failing = () => Promise.reject(new Error('no chunks'))
  await repair(failing)
  utimesSync(fileOf('b'), new Date(), new Date(Date.now() + 1_000))
  await expect(repair(failing)).rejects.toThrow('no chunks')
  expect(statSync(fileOf('a')).nlink).toBe(2)
  await repair(async directory => writeFileSync(join(directory, 'file'), 'repaired'))
  expect(statSync(fileOf('a'))).toMatchObject({ nlink: 1, size: 8 })
  expect(slots.current().previous).toBe(image('v1'))
  expect(readdirSync(join(place.directory, 'slots'))).toEqual(['a', 'b'])
})

test('unshare() replaces the hard-linked files of the current image with copies', async () => {
  for (const name of ['v1', 'v2']) await install(name, SHARING)
  expect(statSync(fileOf('b')).nlink).toBe(2)
  await slots.unshare()
  expect(statSync(fileOf('b'))).toMatchObject({ nlink: 1, size: 4, mode: 0o100444 })
})

test('treats an image as world-readable only if all its files are and it has not been activated yet', async () => {
  const fill = (name: string, mode: number): Promise<void> =>
    slots.fill(image(name), async directory => writeFileSync(join(directory, 'file'), name, { mode }), never)
  await fill('v1', 0o644)
  expect(slots.mayHavePrivateFiles(image('v1'))).toBe(false)
  await slots.use(image('v1'))
  expect(slots.mayHavePrivateFiles(image('v1'))).toBe(true)
  await fill('v2', 0o644)
  await fill('v3', 0o600)
  expect(slots.mayHavePrivateFiles(image('v3'))).toBe(true)
})
